package groups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// OffsetFetch returns committed offsets. A request below version 8 names a single consumer group.
// It is converted to the format for several consumer groups, and its response is converted back.
func (h *Handler) OffsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest, clientID string) kmsg.Response {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if req.Version >= multiGroupFetchMinVersion {
		resp.Groups = h.fetchOffsets(ctx, req, req.Groups, clientID)
		return resp
	}

	one := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil {
		one.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}

	for _, t := range req.Topics {
		one.Topics = append(one.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}

	got := h.fetchOffsets(ctx, req, []kmsg.OffsetFetchRequestGroup{one}, clientID)[0]
	resp.ErrorCode = got.ErrorCode
	for _, t := range got.Topics {
		topic := kmsg.NewOffsetFetchResponseTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, topic)
	}

	return resp
}

// offsetFetch is the part of an OffsetFetch request that concerns one consumer group.
type offsetFetch struct {
	groupCall[[]fetchedOffset]
	request kmsg.OffsetFetchRequestGroup
	// partitions lists the partitions of topics, in order. It is nil if all offsets are requested.
	partitions     []coordinator.Partition
	topics, failed []kmsg.OffsetFetchResponseGroupTopic
}

// fetchOffsets returns each consumer group's committed offsets for the requested partitions, or all its
// offsets if the topic list is null.
func (h *Handler) fetchOffsets(
	ctx context.Context, req *kmsg.OffsetFetchRequest, groups []kmsg.OffsetFetchRequestGroup, clientID string,
) []kmsg.OffsetFetchResponseGroup {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	meta := h.broker.Table().Meta
	mentions := handler.RepeatCounter[string]{}
	fetches := make([]offsetFetch, len(groups))
	for i, g := range groups {
		f := &fetches[i]
		f.request, f.group, f.err = g, g.Group, mentions.Add(g.Group)
		if f.err == nil {
			f.err = h.authorizeAndValidateGroup(ctx, req, g.Group)
		}
		if f.err == nil && g.Topics != nil {
			f.err = h.resolvePartitions(ctx, req, meta, f)
		}
	}

	h.readCommittedOffsets(ctx, meta, fetches, req.RequireStable, clientID)

	results := make([]kmsg.OffsetFetchResponseGroup, len(groups))
	for i := range fetches {
		f, got := &fetches[i], &results[i]
		got.Group = f.group
		if f.err == nil && f.partitions == nil {
			got.Topics, f.err = h.listAllOffsets(ctx, meta, f.value)
		} else if f.err == nil {
			got.Topics = f.listRequestedOffsets()
		}
		if f.err != nil {
			*got = offsetFetchGroupError(req, f.request, f.err)
		}
	}
	return results
}

// offsetFetchGroupError returns the response for a consumer group whose offsets could not be
// fetched.
func offsetFetchGroupError(
	parent *kmsg.OffsetFetchRequest, req kmsg.OffsetFetchRequestGroup, err error,
) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = req.Group
	resp.ErrorCode = handler.CodeForGroup(err)
	if resp.ErrorCode == kerr.CoordinatorNotAvailable.Code {
		// Older Java consumers throw an exception for COORDINATOR_NOT_AVAILABLE in an OffsetFetch
		// response.
		resp.ErrorCode = kerr.NotCoordinator.Code
	}

	if parent.Version < perGroupErrorMinVersion {
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, newOffsetFetchTopic(t, resp.ErrorCode))
		}
	}
	return resp
}

// newOffsetFetchTopic returns a topic's response entry in which every partition has no offset and
// the given error code.
func newOffsetFetchTopic(req kmsg.OffsetFetchRequestGroupTopic, code int16) kmsg.OffsetFetchResponseGroupTopic {
	topic := kmsg.NewOffsetFetchResponseGroupTopic()
	topic.Topic = req.Topic
	topic.TopicID = req.TopicID
	for _, p := range req.Partitions {
		got := newOffsetFetchPartition(p, fetchedOffset{})
		got.ErrorCode = code
		topic.Partitions = append(topic.Partitions, got)
	}
	return topic
}

// resolvePartitions authorizes the requested topics, and lists the partitions to look up. It accepts
// partition numbers that this node does not know yet, because the coordinator may already have offsets
// for newly added partitions.
func (h *Handler) resolvePartitions(
	ctx context.Context, req *kmsg.OffsetFetchRequest, meta *metadata.State, f *offsetFetch,
) error {
	mentions := handler.RepeatCounter[coordinator.Partition]{}
	f.partitions = []coordinator.Partition{}
	for _, t := range f.request.Topics {
		found, err := h.findTopicForOffsets(ctx, req, meta, t.Topic, t.TopicID)
		if handler.IsTemporaryDenial(err) {
			return err
		}
		if err != nil {
			f.failed = append(f.failed, newOffsetFetchTopic(t, handler.CodeForGroup(err)))
			continue
		}

		for _, p := range t.Partitions {
			// If the topic is unknown, found is nil and its ID is 0. No offsets exist for that ID.
			key := coordinator.Partition{TopicID: found.GetTopicId(), PartitionIndex: uint32(p)}
			if err := mentions.Add(key); err != nil && found != nil {
				return err
			}
			f.partitions = append(f.partitions, key)
		}

		f.topics = append(f.topics, newOffsetFetchTopic(t, 0))
	}
	return nil
}

// listRequestedOffsets returns the response's topics. As in Kafka, those that have an error come last.
func (f *offsetFetch) listRequestedOffsets() []kmsg.OffsetFetchResponseGroupTopic {
	committed := make(map[coordinator.Partition]fetchedOffset, len(f.value))
	for _, o := range f.value {
		committed[coordinator.Partition{TopicID: o.GetTopicId(), PartitionIndex: o.GetPartition()}] = o
	}

	keys := f.partitions
	for _, t := range f.topics {
		for i, p := range t.Partitions {
			t.Partitions[i] = newOffsetFetchPartition(p.Partition, committed[keys[0]])
			keys = keys[1:]
		}
	}
	return append(f.topics, f.failed...)
}

// listAllOffsets returns the response's topics for all offsets of a consumer group. It omits deleted
// topics and topics that the caller may not describe.
func (h *Handler) listAllOffsets(
	ctx context.Context, meta *metadata.State, offsets []fetchedOffset,
) (topics []kmsg.OffsetFetchResponseGroupTopic, err error) {
	last := uint64(0)
	// The offsets are sorted by topic, so each topic's offsets are adjacent.
	for _, o := range offsets {
		t, ok := meta.Topic(o.GetTopicId())
		if !ok || !h.authorizer.CanDescribeTopic(ctx, t.GetName()) {
			continue
		}

		if o.GetTopicId() != last {
			topic := kmsg.NewOffsetFetchResponseGroupTopic()
			topic.Topic, topic.TopicID, last = t.GetName(), h.metadataLookup.TopicUUID(o.GetTopicId()), o.GetTopicId()
			topics = append(topics, topic)
		}

		topic := &topics[len(topics)-1]
		topic.Partitions = append(topic.Partitions, newOffsetFetchPartition(int32(o.GetPartition()), o))
	}

	return topics, h.checkACLsCurrent(ctx)
}

// readCommittedOffsets sets the offsets or the error of each fetch that has no error yet.
//
// A fetch fails with handler.ErrOffsetsForUnknownTopic if both of these hold:
//
//   - A requested partition has no offset.
//   - The consumer group has an offset for a topic that is not in meta yet.
//
// This node's metadata is then stale, and that topic may be the requested one. Reporting "no
// offset" would wrongly make the consumer reset its position.
func (h *Handler) readCommittedOffsets(
	ctx context.Context, meta *metadata.State, fetches []offsetFetch, requireStable bool, clientID string,
) {
	calls := make([]*groupCall[[]fetchedOffset], len(fetches))
	for i := range fetches {
		f := &fetches[i]
		f.build = func(reply func([]fetchedOffset, error)) coordinator.Request {
			return newOffsetFetchRequest(f.request, f.partitions, requireStable, clientID, reply)
		}
		calls[i] = &f.groupCall
	}
	callCoordinators(ctx, h, calls)

	// Where an offset is missing, the call for all offsets replaces the first one in the check below.
	var rereads []*groupCall[[]fetchedOffset]
	for i := range fetches {
		if f := &fetches[i]; f.err == nil && (len(f.value) < len(f.partitions) || len(f.failed) > 0) {
			calls[i] = &groupCall[[]fetchedOffset]{group: f.group}
			calls[i].build = func(reply func([]fetchedOffset, error)) coordinator.Request {
				return newOffsetFetchRequest(f.request, nil, requireStable, clientID, reply)
			}
			rereads = append(rereads, calls[i])
		}
	}
	callCoordinators(ctx, h, rereads)

	partitionCounts := sync.OnceValues(func() (map[uint64]uint32, error) {
		return h.broker.CurrentPartitionCounts(ctx)
	})
	for i, all := range calls {
		switch f := &fetches[i]; {
		case all.err != nil:
			f.err = all.err
		case hasTopicNewerThanMetadata(meta, all.value):
			f.err = handler.ErrOffsetsForUnknownTopic
		default:
			f.value, f.err = withoutMissingPartitions(meta, f.value, partitionCounts)
		}
	}
}

// withoutMissingPartitions removes the start offsets of partitions that do not exist. The coordinator reports
// one for any partition that it does not know, because that may just have been added.
func withoutMissingPartitions(
	meta *metadata.State, offsets []fetchedOffset, currentPartitionCounts func() (map[uint64]uint32, error),
) ([]fetchedOffset, error) {
	isInDoubt := func(o fetchedOffset) bool {
		t, exists := meta.Topic(o.GetTopicId())
		return exists && o.GetOffset() == 0 && int64(o.GetPartition()) >= int64(len(t.GetPartitions()))
	}
	if !slices.ContainsFunc(offsets, isInDoubt) {
		return offsets, nil
	}

	counts, err := currentPartitionCounts()
	if err != nil {
		return nil, fmt.Errorf("%w: %v", handler.ErrOffsetsForUnknownTopic, err)
	}
	return slices.DeleteFunc(offsets, func(o fetchedOffset) bool {
		return isInDoubt(o) && o.GetPartition() >= counts[o.GetTopicId()]
	}), nil
}

// fetchedOffset is a committed offset. If hasPendingTxnCommit is set, an open transaction may
// change the offset, and only its topic and partition are known.
type fetchedOffset struct {
	*coordinatorv1.Committed
	hasPendingTxnCommit bool
}

// newOffsetFetchRequest builds the coordinator request that reads a consumer group's committed
// offsets. It passes the offsets to reply, sorted by topic ID.
func newOffsetFetchRequest(
	req kmsg.OffsetFetchRequestGroup,
	partitions []coordinator.Partition,
	requireStable bool,
	clientID string,
	reply func([]fetchedOffset, error),
) coordinator.Request {
	var all []fetchedOffset
	return &coordinator.OffsetFetchRequest{
		Group:         req.Group,
		MemberID:      handler.StringOrEmpty(req.MemberID),
		MemberEpoch:   req.MemberEpoch,
		Partitions:    partitions,
		RequireStable: requireStable,
		KafkaClientID: &clientID,
		OnUnstableOffset: func(p coordinator.Partition) {
			all = append(all, fetchedOffset{
				&coordinatorv1.Committed{TopicId: p.TopicID, Partition: p.PartitionIndex},
				true,
			})
		},
		Reply: func(offsets []*coordinatorv1.Committed, err error) {
			for _, o := range offsets {
				all = append(all, fetchedOffset{Committed: o})
			}
			slices.SortStableFunc(all, func(a, b fetchedOffset) int {
				return cmp.Compare(a.GetTopicId(), b.GetTopicId())
			})
			reply(all, err)
		},
	}
}

func hasTopicNewerThanMetadata(meta *metadata.State, offsets []fetchedOffset) bool {
	return slices.ContainsFunc(offsets, func(o fetchedOffset) bool { return o.GetTopicId() >= meta.Allocators().Topic })
}

// newOffsetFetchPartition builds the response entry of one partition. The offset is -1 if o is the
// zero value (nothing is committed), or if an open transaction may still change it.
func newOffsetFetchPartition(partition int32, o fetchedOffset) kmsg.OffsetFetchResponseGroupTopicPartition {
	p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	p.Partition = partition
	p.Offset = -1
	p.LeaderEpoch = -1
	p.Metadata = new(o.GetMetadata())

	if o.hasPendingTxnCommit {
		p.ErrorCode = kerr.UnstableOffsetCommit.Code
	} else if o.Committed != nil {
		p.Offset = o.GetOffset()
		p.LeaderEpoch = o.GetLeaderEpoch()
	}

	return p
}
