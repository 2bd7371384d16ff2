package queues

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Logs reads the partitions that this node leads, and appends to any partition.
type Logs interface {
	// Read returns committed batches without transaction markers. They are valid until release is
	// called.
	Read(
		ctx context.Context, h *dispatch.ReplicaHandle, from raftcore.Offset, bytesMax int, committedOnly bool,
	) (c partition.Chunk, release func(), err error)
	// Summary returns the state of the partition that a Read would find now.
	Summary(ctx context.Context, h *dispatch.ReplicaHandle) (partition.Summary, error)
	// ShouldEndRead reports whether a fetch that has been reading since the given time should respond.
	ShouldEndRead(began time.Time) bool
	// Inflate decompresses a batch, within the node's limit on concurrent decompressions.
	Inflate(ctx context.Context, batch []byte) ([]byte, error)
	// AppendTime returns when the first record at or after an offset was appended, or 0 if there is
	// none.
	AppendTime(h *dispatch.ReplicaHandle, from raftcore.Offset) (millis int64, err error)
	AppendOnce(context.Context, *multiraftv1.AppendOnceRequest) (*multiraftv1.AppendOnceResponse, error)
}

// Service is a node's delivery path for queues.
type Service struct {
	deps *request.Deps
	logs Logs

	lastOwner   atomic.Uint64
	remotePeeks atomic.Int64
	batches     *batchCache
	readSlots   *semaphore.Weighted

	mu     sync.Mutex
	queues map[string]*localQueue
}

// New returns the Service of a node. The caller must call Run.
func New(d *request.Deps, logs Logs) *Service {
	return &Service{
		deps:      d,
		logs:      logs,
		batches:   newBatchCache(d.Config.ResponseBufferBytesMax),
		readSlots: newReadSlots(d.Config.ResponseBufferBytesMax),
		queues:    map[string]*localQueue{},
	}
}

// NewOwner returns a new holder of locks.
func (s *Service) NewOwner() share.Owner { return share.Owner(s.lastOwner.Add(1)) }

// Partition identifies a partition.
type Partition struct {
	TopicID uint64
	Number  int32
}

// target is one partition of a queue, as the metadata describes it.
type target struct {
	Partition
	group        *metadata.ShareGroup
	topic        *metav1.Topic
	raftGroup    raftcore.GroupID
	subscription share.Subscription
}

// unknownQueue is like request.UnknownTopic: the error is retriable if the metadata may be stale.
func unknownQueue(table *dispatch.Table, format string, args ...any) error {
	if err := request.UnknownTopic(table, format, args...); reason.FromError(err) != reason.UnknownTopic {
		return err
	}
	return reason.Errorf(reason.UnknownQueue, format, args...)
}

func findQueue(table *dispatch.Table, name string) (*metadata.ShareGroup, error) {
	g, ok := table.Meta.ShareGroup(name)
	if !ok {
		return nil, unknownQueue(table, "no queue named %.80q", name)
	}
	return g, nil
}

func findTarget(table *dispatch.Table, name string, p Partition) (t target, err error) {
	t.Partition = p
	t.raftGroup, err = request.RaftGroupOf(table, p.TopicID, uint32(p.Number))
	if err != nil {
		return t, err
	}

	t.topic, _ = table.Meta.Topic(p.TopicID)
	t.group, err = findQueue(table, name)
	if err != nil {
		return t, err
	}

	var ok bool
	t.subscription, ok = subscriptionOf(t.group, t.topic, uint32(p.Number))
	if !ok {
		return t, unknownQueue(table, "queue %.80q does not read topic %s", name, t.topic.GetName())
	}
	return t, nil
}

// subscriptionOf returns a queue's subscription as it applies to one partition now.
func subscriptionOf(g *metadata.ShareGroup, t *metav1.Topic, partition uint32) (share.Subscription, bool) {
	s, ok := g.Subscription(t.GetTopicId(), partition)
	s.Settings.IsPaused = s.Settings.IsPaused || g.AwaitsPromotion(t)
	return s, ok
}

// topicsOf returns the topics of a queue, without deleted ones.
func topicsOf(table *dispatch.Table, g *metadata.ShareGroup) (topics []*metav1.Topic) {
	for _, sub := range g.GetSubscriptions() {
		if topic, ok := table.Meta.Topic(sub.GetTopicId()); ok {
			topics = append(topics, topic)
		}
	}
	return topics
}

// receivedTopicsOf returns the topics of a queue that Receive serves.
func receivedTopicsOf(table *dispatch.Table, g *metadata.ShareGroup) []*metav1.Topic {
	return slices.DeleteFunc(topicsOf(table, g), func(t *metav1.Topic) bool {
		return g.IsConsumersOnly(t.GetTopicId())
	})
}

// hostedPartitions returns the partitions that Receive serves, and that have a replica on this node.
func hostedPartitions(table *dispatch.Table, g *metadata.ShareGroup) (hosted []Partition) {
	for _, topic := range receivedTopicsOf(table, g) {
		for i, p := range topic.GetPartitions() {
			if _, ok := table.Replica(raftcore.GroupID(p.GetGroupId())); ok {
				hosted = append(hosted, Partition{topic.GetTopicId(), int32(i)})
			}
		}
	}
	return hosted
}

// checkDiskSpace fails once the disk's reserve is nearly used up, which is long after appends have
// stopped. Acknowledgements need no check, because the locks that exist by then bound their size.
func (s *Service) checkDiskSpace() error {
	if s.deps.Config.DiskSpace.Level() == actors.DiskSpaceCritical {
		return reason.Errorf(reason.DiskFull,
			"the disk of node %d is full, so its queues accept only acknowledgements", s.deps.Backend.Node())
	}
	return nil
}

// metadataLagMax is how long an RPC waits for this node to learn of a queue that was just created
// through another node.
const metadataLagMax = 500 * time.Millisecond

// awaitMetadata repeats a lookup for up to metadataLagMax, while it fails.
func awaitMetadata[T any](ctx context.Context, s *Service, lookup func(*dispatch.Table) (T, error)) (v T, err error) {
	ctx, cancel := context.WithTimeout(ctx, metadataLagMax)
	defer cancel()

	s.deps.AwaitTable(ctx, func(t *dispatch.Table) bool {
		v, err = lookup(t)
		return err == nil
	})
	return v, err
}

func (s *Service) awaitQueue(ctx context.Context, name string) (*metadata.ShareGroup, error) {
	return awaitMetadata(ctx, s, func(table *dispatch.Table) (*metadata.ShareGroup, error) {
		return findQueue(table, name)
	})
}
