package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// SchemasTopic is the topic in which a schema registry stores its schemas.
const SchemasTopic = "_schemas"

// Cluster sends requests to the source. It is safe for concurrent use.
type Cluster struct {
	// Client must come from Config.Open, which limits the memory for responses.
	Client *kgo.Client

	mu     sync.Mutex
	latest *metadataCall
}

// metadataCall shares one Metadata request among all partitions that need it.
type metadataCall struct {
	startedAt time.Time
	done      chan struct{}
	result    *Metadata
	err       error
}

// Metadata is an immutable list of the source's topics, without Kafka's internal ones.
type Metadata struct {
	ClusterID string
	Topics    map[string]*Topic
	// CoordinatorErr is set if some consumer groups have no coordinator. A listing omits them silently.
	CoordinatorErr error
	// OffsetsTopic is nil if the source has none, the user may not describe it, or the source is a
	// multiraftd cluster.
	OffsetsTopic *Topic
	// hasSeparateCoordinators is set if the source's offsets topic is that of a multiraftd cluster. Its
	// leaders are not the coordinators, and it does not show open transactions.
	hasSeparateCoordinators bool
	// downBrokers holds the brokers that have a replica, but are not listed.
	downBrokers []int32
}

// Topic is a topic of the source. Err is set if the source could not describe it.
type Topic struct {
	Name    string
	id      [16]byte // zero before Kafka 2.8
	Leaders []Leader // by partition
	Err     error
}

// Leader is the broker that leads a partition. Broker is negative if there is none.
type Leader struct{ Broker, epoch int32 }

// TopicPartition identifies a partition by the name of its topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// Metadata returns metadata that was requested less than ageMax ago, or requests it.
func (s *Cluster) Metadata(ctx context.Context, ageMax time.Duration) (*Metadata, error) {
	s.mu.Lock()
	call := s.latest
	isOutdated := call == nil || time.Since(call.startedAt) >= ageMax
	if isOutdated {
		call = &metadataCall{startedAt: time.Now(), done: make(chan struct{})}
		s.latest = call
	}
	s.mu.Unlock()

	if isOutdated {
		call.result, call.err = s.requestMetadata(ctx)
		close(call.done)
	}

	select {
	case <-call.done:
		return call.result, call.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *Cluster) requestMetadata(ctx context.Context) (*Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	resp, err := s.requestAllTopics(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the source's topics: %w", explainLoginTimeout(s.Client, err))
	}

	m, err := newMetadata(resp)
	if err == nil {
		m.CoordinatorErr = s.checkCoordinators(ctx, m)
	}
	return m, err
}

func newMetadata(resp *kmsg.MetadataResponse) (*Metadata, error) {
	if resp.ClusterID == nil || *resp.ClusterID == "" {
		return nil, errors.New("list the source's topics: the response has no cluster ID")
	}

	m := &Metadata{ClusterID: *resp.ClusterID, Topics: map[string]*Topic{}, downBrokers: downBrokers(resp)}
	for _, rt := range resp.Topics {
		if rt.Topic == nil {
			continue
		}

		t := &Topic{Name: *rt.Topic, id: rt.TopicID, Err: kerr.ErrorForCode(rt.ErrorCode)}
		t.Leaders = slices.Repeat([]Leader{{Broker: -1, epoch: -1}}, len(rt.Partitions))
		for _, p := range rt.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(t.Leaders) {
				t.Leaders[p.Partition] = Leader{p.Leader, p.LeaderEpoch}
			}
		}

		if t.Name == OffsetsTopic && isMultiraftdTopicID(m.ClusterID, t.id) {
			m.hasSeparateCoordinators = true
		} else if t.Name == OffsetsTopic {
			m.OffsetsTopic = t
		}
		if !rt.IsInternal || t.Name == SchemasTopic {
			m.Topics[t.Name] = t
		}
	}
	return m, nil
}

// requestAllTopics bypasses franz-go's cache of topics, which has no size limit. It prefers the
// same broker every time, because brokers learn of a change at different times.
func (s *Cluster) requestAllTopics(ctx context.Context) (resp *kmsg.MetadataResponse, err error) {
	brokersOnly := kmsg.NewPtrMetadataRequest()
	brokersOnly.Topics = []kmsg.MetadataRequestTopic{}
	cluster, err := brokersOnly.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}

	slices.SortFunc(cluster.Brokers, func(a, b kmsg.MetadataResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	err = errors.New("the response lists no broker")
	for _, b := range cluster.Brokers {
		attempt, cancel := context.WithTimeout(ctx, bounded.RequestTimeout/3)
		resp, err = kmsg.NewPtrMetadataRequest().RequestWith(attempt, s.Client.Broker(int(b.NodeID)))
		cancel()
		if err == nil {
			break
		}
	}
	return resp, err
}

// isMultiraftd reports whether the source is a multiraftd cluster. It needs at least one topic.
func (m *Metadata) isMultiraftd() bool {
	for _, t := range m.Topics { // all topics give the same result
		if t.Err == nil {
			return isMultiraftdTopicID(m.ClusterID, t.id)
		}
	}
	return false
}

// RetainsByTimestamp reports whether the source's retention counts from the timestamps of the
// records, as Kafka's does. multiraftd and Redpanda count from the time at which they stored them.
func (m *Metadata) RetainsByTimestamp() bool {
	return !m.isMultiraftd() && !strings.HasPrefix(m.ClusterID, "redpanda.")
}

// Identify returns the value that ties a mirrored topic to t. selection may be nil.
func (m *Metadata) Identify(t *Topic, selection *multiraftv1.MirrorSelection) *multiraftv1.MirrorSource {
	return &multiraftv1.MirrorSource{ClusterId: m.ClusterID, TopicId: t.id[:], Selection: selection}
}

// SourceOf returns the topic from which a mirrored topic is copied, if that topic still exists.
func (m *Metadata) SourceOf(mirrored *multiraftv1.MirroredTopic) (*Topic, error) {
	want := mirrored.GetSource()
	t := m.Topics[mirrored.GetName()]
	// A topic gets its first ID when the source is upgraded to Kafka 2.8.
	hadID := slices.ContainsFunc(want.GetTopicId(), func(b byte) bool { return b != 0 })

	switch {
	case want.GetClusterId() != m.ClusterID:
		return nil, fmt.Errorf("%w: the topic was copied from cluster %q, but the source is cluster %q",
			ErrOtherCluster, want.GetClusterId(), m.ClusterID)
	case t == nil:
		return nil, ErrTopicDeleted
	case t.Err != nil:
		return nil, fmt.Errorf("describe the source topic: %w", t.Err)
	case hadID && !slices.Equal(want.GetTopicId(), t.id[:]):
		return nil, ErrTopicRecreated
	}
	return t, nil
}

// LedPartition is a partition of the source under one leader.
type LedPartition struct {
	TopicPartition
	TopicID [16]byte
	Leader  Leader
}

// Partition returns partition i under its current leader.
func (t *Topic) Partition(i int) LedPartition {
	return LedPartition{TopicPartition{t.Name, int32(i)}, t.id, t.Leaders[i]}
}

// LeaderlessError returns an error for the first partition without a leader, or nil.
func (t *Topic) LeaderlessError() error {
	if i := slices.IndexFunc(t.Leaders, func(l Leader) bool { return l.Broker < 0 }); i >= 0 {
		return fmt.Errorf("partition %d: %w", i, ErrNoLeader)
	}
	return nil
}

// PartitionsOf returns all partitions of the topics, in order.
func PartitionsOf(topics ...*Topic) (all []LedPartition) {
	for _, t := range topics {
		for i := range t.Leaders {
			all = append(all, t.Partition(i))
		}
	}
	return all
}

// LogBound is the special timestamp with which a ListOffsets request selects an end of the log.
type LogBound int64

const (
	// HighWatermark selects the end of the replicated records.
	HighWatermark LogBound = -1
	// LogStart selects the first offset that has not been deleted.
	LogStart LogBound = -2
	// lastStableOffset is not a timestamp: it is the high watermark of a read_committed consumer.
	lastStableOffset LogBound = 0
)

// ListOffsets returns one bound of each partition. If the error is not nil, the result lacks the
// partitions that failed.
func (s *Cluster) ListOffsets(
	ctx context.Context, bound LogBound, partitions ...LedPartition,
) (map[TopicPartition]int64, error) {
	byBroker := map[int32][]LedPartition{}
	for _, p := range partitions {
		byBroker[p.Leader.Broker] = append(byBroker[p.Leader.Broker], p)
	}

	var mu sync.Mutex
	offsets := map[TopicPartition]int64{}
	requests := slices.Collect(maps.Values(byBroker))
	errs := bounded.ForEach(ctx, requests, func(ctx context.Context, _ int, led []LedPartition) error {
		found, err := s.listOffsetsOfBroker(ctx, bound, led)

		mu.Lock()
		defer mu.Unlock()
		maps.Copy(offsets, found)
		return err
	})
	return offsets, cmp.Or(errs...)
}

func (s *Cluster) listOffsetsOfBroker(
	ctx context.Context, bound LogBound, led []LedPartition,
) (map[TopicPartition]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	if bound == lastStableOffset {
		req.IsolationLevel, bound = 1, HighWatermark
	}

	for i, p := range led {
		if i == 0 || led[i-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.Topic})
		}

		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition = p.Partition
		rp.CurrentLeaderEpoch = p.Leader.epoch
		rp.Timestamp = int64(bound)
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, rp)
	}

	if led[0].Leader.Broker < 0 {
		return nil, led[0].offsetLookupError(kerr.LeaderNotAvailable)
	}
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(led[0].Leader.Broker)))
	if err != nil {
		return nil, led[0].offsetLookupError(err)
	}

	results := map[TopicPartition]*kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			results[TopicPartition{t.Topic, p.Partition}] = &t.Partitions[i]
		}
	}

	offsets := map[TopicPartition]int64{}
	for _, p := range led {
		switch r := results[p.TopicPartition]; {
		case r != nil && r.ErrorCode != 0:
			err = p.offsetLookupError(kerr.ErrorForCode(r.ErrorCode))
		case r == nil || r.Offset < 0:
			err = p.offsetLookupError(kerr.OffsetNotAvailable)
		default:
			offsets[p.TopicPartition] = r.Offset
		}
	}
	return offsets, err
}

func (p TopicPartition) offsetLookupError(cause error) error {
	return fmt.Errorf("look up the offsets of %v at the source: %w", p, cause)
}

func (p TopicPartition) String() string {
	return fmt.Sprintf("partition %d of topic %s", p.Partition, p.Topic)
}
