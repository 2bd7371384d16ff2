package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// sourceCluster sends the administrative requests to the source.
type sourceCluster struct {
	client *kgo.Client

	mu     sync.Mutex
	latest *metadataCall
}

// metadataCall shares one Metadata request among all partitions that need it.
type metadataCall struct {
	startedAt time.Time
	done      chan struct{}
	result    *sourceMetadata
	err       error
}

// sourceMetadata is an immutable list of the source's topics, without Kafka's internal ones.
type sourceMetadata struct {
	clusterID string
	topics    map[string]*sourceTopic
	// coordinatorErr is set if some consumer groups have no coordinator. A listing omits them silently.
	coordinatorErr error
	// offsetsTopic is nil if the source has none, or the user may not describe it.
	offsetsTopic *sourceTopic
	// downBrokers holds the brokers that have a replica, but are not listed.
	downBrokers []int32
}

type sourceTopic struct {
	name    string
	id      [16]byte // zero before Kafka 2.8
	leaders []leader // by partition
	err     error
}

type leader struct{ broker, epoch int32 }

type topicPartition struct {
	topic     string
	partition int32
}

// metadata returns metadata that was requested less than ageMax ago, or requests it.
func (s *sourceCluster) metadata(ctx context.Context, ageMax time.Duration) (*sourceMetadata, error) {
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

func (s *sourceCluster) requestMetadata(ctx context.Context) (*sourceMetadata, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	resp, err := s.requestAllTopics(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the source's topics: %w", err)
	}

	m, err := newSourceMetadata(resp)
	if err == nil {
		m.coordinatorErr = s.checkCoordinators(ctx, m)
	}
	return m, err
}

func newSourceMetadata(resp *kmsg.MetadataResponse) (*sourceMetadata, error) {
	if resp.ClusterID == nil || *resp.ClusterID == "" {
		return nil, errors.New("list the source's topics: the response has no cluster ID")
	}

	m := &sourceMetadata{clusterID: *resp.ClusterID, topics: map[string]*sourceTopic{}, downBrokers: downBrokers(resp)}
	for _, rt := range resp.Topics {
		if rt.Topic == nil {
			continue
		}

		t := &sourceTopic{name: *rt.Topic, id: rt.TopicID, err: kerr.ErrorForCode(rt.ErrorCode)}
		t.leaders = slices.Repeat([]leader{{broker: -1, epoch: -1}}, len(rt.Partitions))
		for _, p := range rt.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(t.leaders) {
				t.leaders[p.Partition] = leader{p.Leader, p.LeaderEpoch}
			}
		}

		if t.name == offsetsTopic {
			m.offsetsTopic = t
		}
		if !rt.IsInternal || t.name == "_schemas" {
			m.topics[t.name] = t
		}
	}
	return m, nil
}

// requestAllTopics bypasses franz-go's cache of topics, which has no size limit. It prefers the
// same broker every time, because brokers learn of a change at different times.
func (s *sourceCluster) requestAllTopics(ctx context.Context) (resp *kmsg.MetadataResponse, err error) {
	brokersOnly := kmsg.NewPtrMetadataRequest()
	brokersOnly.Topics = []kmsg.MetadataRequestTopic{}
	cluster, err := brokersOnly.RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}

	slices.SortFunc(cluster.Brokers, func(a, b kmsg.MetadataResponseBroker) int {
		return cmp.Compare(a.NodeID, b.NodeID)
	})
	err = errors.New("the response lists no broker")
	for _, b := range cluster.Brokers {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout/3)
		resp, err = kmsg.NewPtrMetadataRequest().RequestWith(attempt, s.client.Broker(int(b.NodeID)))
		cancel()
		if err == nil {
			break
		}
	}
	return resp, err
}

// identify returns the value that ties a mirrored topic to t. selection may be nil.
func (m *sourceMetadata) identify(t *sourceTopic, selection *multiraftv1.MirrorSelection) *multiraftv1.MirrorSource {
	return &multiraftv1.MirrorSource{ClusterId: m.clusterID, TopicId: t.id[:], Selection: selection}
}

// sourceOf returns the topic from which a mirrored topic is copied, if that topic still exists.
func (m *sourceMetadata) sourceOf(mirrored *multiraftv1.MirroredTopic) (*sourceTopic, error) {
	want := mirrored.GetSource()
	t := m.topics[mirrored.GetName()]
	// A topic gets its first ID when the source is upgraded to Kafka 2.8.
	hadID := slices.ContainsFunc(want.GetTopicId(), func(b byte) bool { return b != 0 })

	switch {
	case want.GetClusterId() != m.clusterID:
		return nil, fmt.Errorf("%w: the topic was copied from cluster %q, but the source is cluster %q",
			errOtherCluster, want.GetClusterId(), m.clusterID)
	case t == nil:
		return nil, errSourceTopicDeleted
	case t.err != nil:
		return nil, fmt.Errorf("describe the source topic: %w", t.err)
	case hadID && !slices.Equal(want.GetTopicId(), t.id[:]):
		return nil, errSourceTopicRecreated
	}
	return t, nil
}

// sourcePartition is a partition of the source under one leader.
type sourcePartition struct {
	topicPartition
	topicID [16]byte
	leader  leader
}

func (t *sourceTopic) partition(i int) sourcePartition {
	return sourcePartition{topicPartition{t.name, int32(i)}, t.id, t.leaders[i]}
}

// leaderlessError returns an error for the first partition without a leader, or nil.
func (t *sourceTopic) leaderlessError() error {
	if i := slices.IndexFunc(t.leaders, func(l leader) bool { return l.broker < 0 }); i >= 0 {
		return fmt.Errorf("partition %d: %w", i, errNoSourceLeader)
	}
	return nil
}

func partitionsOf(topics ...*sourceTopic) (all []sourcePartition) {
	for _, t := range topics {
		for i := range t.leaders {
			all = append(all, t.partition(i))
		}
	}
	return all
}

// logBound is the special timestamp with which a ListOffsets request selects an end of the log.
type logBound int64

const (
	highWatermark logBound = -1
	logStart      logBound = -2
	// lastStableOffset is not a timestamp: it is the high watermark of a read_committed consumer.
	lastStableOffset logBound = 0
)

// listOffsets returns one bound of each partition. If the error is not nil, the result lacks the
// partitions that failed.
func (s *sourceCluster) listOffsets(
	ctx context.Context, bound logBound, partitions ...sourcePartition,
) (map[topicPartition]int64, error) {
	byBroker := map[int32][]sourcePartition{}
	for _, p := range partitions {
		byBroker[p.leader.broker] = append(byBroker[p.leader.broker], p)
	}

	var mu sync.Mutex
	offsets := map[topicPartition]int64{}
	requests := slices.Collect(maps.Values(byBroker))
	errs := forEach(ctx, requests, func(ctx context.Context, _ int, led []sourcePartition) error {
		found, err := s.listOffsetsOfBroker(ctx, bound, led)

		mu.Lock()
		defer mu.Unlock()
		maps.Copy(offsets, found)
		return err
	})
	return offsets, cmp.Or(errs...)
}

func (s *sourceCluster) listOffsetsOfBroker(
	ctx context.Context, bound logBound, led []sourcePartition,
) (map[topicPartition]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	if bound == lastStableOffset {
		req.IsolationLevel, bound = 1, highWatermark
	}

	for i, p := range led {
		if i == 0 || led[i-1].topic != p.topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.topic})
		}

		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Partition = p.partition
		rp.CurrentLeaderEpoch = p.leader.epoch
		rp.Timestamp = int64(bound)
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, rp)
	}

	if led[0].leader.broker < 0 {
		return nil, led[0].offsetLookupError(kerr.LeaderNotAvailable)
	}
	resp, err := req.RequestWith(ctx, s.client.Broker(int(led[0].leader.broker)))
	if err != nil {
		return nil, led[0].offsetLookupError(err)
	}

	results := map[topicPartition]*kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			results[topicPartition{t.Topic, p.Partition}] = &t.Partitions[i]
		}
	}

	offsets := map[topicPartition]int64{}
	for _, p := range led {
		switch r := results[p.topicPartition]; {
		case r != nil && r.ErrorCode != 0:
			err = p.offsetLookupError(kerr.ErrorForCode(r.ErrorCode))
		case r == nil || r.Offset < 0:
			err = p.offsetLookupError(kerr.OffsetNotAvailable)
		default:
			offsets[p.topicPartition] = r.Offset
		}
	}
	return offsets, err
}

func (p topicPartition) offsetLookupError(cause error) error {
	return fmt.Errorf("look up the offsets of %v at the source: %w", p, cause)
}

func (p topicPartition) String() string {
	return fmt.Sprintf("partition %d of topic %s", p.partition, p.topic)
}
