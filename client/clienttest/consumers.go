package clienttest

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type consumerService struct {
	multiraftv1.UnimplementedConsumerServiceServer
	cluster *Cluster
	nodeID  uint64
}

// SetConsumerGroup creates or replaces a consumer group with the members and offsets in d.
func (c *Cluster) SetConsumerGroup(d *multiraftv1.DescribeConsumerGroupResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coordinator.groups[d.GetGroup()] = proto.CloneOf(d)
}

func (s *consumerService) ListConsumerGroups(
	context.Context, *multiraftv1.ListConsumerGroupsRequest,
) (*multiraftv1.ListConsumerGroupsResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	resp := &multiraftv1.ListConsumerGroupsResponse{}
	for _, name := range slices.Sorted(maps.Keys(s.cluster.coordinator.groups)) {
		g := s.cluster.coordinator.groups[name]
		summary := &multiraftv1.ConsumerGroupSummary{
			Group:       name,
			State:       g.GetState(),
			Members:     uint32(len(g.GetMembers())),
			Coordinator: g.GetCoordinator(),
		}

		for _, p := range g.GetPositions() {
			if p.LagMs != nil && p.GetLagMs() >= summary.GetLagMs() {
				summary.LagMs = p.LagMs
			}
		}
		resp.Groups = append(resp.Groups, summary)
	}

	return resp, nil
}

func (s *consumerService) DescribeConsumerGroup(
	_ context.Context, req *multiraftv1.DescribeConsumerGroupRequest,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	g := s.cluster.coordinator.groups[req.GetGroup()]
	if g == nil {
		return nil, unknownConsumerGroupError()
	}
	return proto.CloneOf(g), nil
}

func unknownConsumerGroupError() error {
	return toStatusError(newAppendError(codes.NotFound, "UNKNOWN_CONSUMER_GROUP", "no such consumer group", 0))
}

// CommitOffsets creates the consumer group if it does not exist, as multiraftd does.
func (s *consumerService) CommitOffsets(
	_ context.Context, req *multiraftv1.CommitOffsetsRequest,
) (*multiraftv1.CommitOffsetsResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	g := s.cluster.coordinator.groups[req.GetGroup()]
	if err := s.cluster.coordinator.checkOffsetCommit(g, req); err != nil {
		return nil, err
	}

	for _, o := range req.GetOffsets() {
		if t := s.cluster.topicByID(o.GetTopicId()); t == nil || int(o.GetPartition()) >= len(t.partitions) {
			return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such partition", 0))
		}
	}

	if g == nil {
		g = &multiraftv1.DescribeConsumerGroupResponse{
			Group:       req.GetGroup(),
			State:       multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY,
			Coordinator: s.nodeID,
		}
		s.cluster.coordinator.groups[req.GetGroup()] = g
	}

	if req.GetResetId() != "" {
		for _, m := range slices.Clone(g.GetMembers()) {
			s.cluster.coordinator.removeMember(g, m.GetMemberId())
		}
	}

	for _, o := range req.GetOffsets() {
		position := s.cluster.coordinator.findOrAddCommittedOffset(g, o)
		position.Committed = &o.Offset
		position.Metadata = o.GetMetadata()
	}
	return &multiraftv1.CommitOffsetsResponse{}, nil
}

func consumerGroupInUseError() error {
	return toStatusError(newAppendError(codes.FailedPrecondition, "CONSUMER_GROUP_IN_USE",
		"the consumer group has members", 0))
}

// findOrAddCommittedOffset returns the entry of g.Positions for the partition that the commit o
// refers to. It adds the entry if the consumer group has none for that partition.
func (c *groupCoordinator) findOrAddCommittedOffset(
	g *multiraftv1.DescribeConsumerGroupResponse, o *multiraftv1.OffsetToCommit,
) *multiraftv1.ConsumerPosition {
	for _, p := range g.GetPositions() {
		if p.GetTopicId() == o.GetTopicId() && p.GetPartition() == o.GetPartition() {
			return p
		}
	}

	added := &multiraftv1.ConsumerPosition{
		Topic:     c.cluster.topicByID(o.GetTopicId()).name,
		TopicId:   o.GetTopicId(),
		Partition: o.GetPartition(),
	}

	g.Positions = append(g.Positions, added)
	slices.SortFunc(g.Positions, func(a, b *multiraftv1.ConsumerPosition) int {
		return cmp.Or(cmp.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetPartition(), b.GetPartition()))
	})
	return added
}

func (s *consumerService) DeleteConsumerGroup(
	_ context.Context, req *multiraftv1.DeleteConsumerGroupRequest,
) (*multiraftv1.DeleteConsumerGroupResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	switch g := s.cluster.coordinator.groups[req.GetGroup()]; {
	case g == nil:
		return nil, unknownConsumerGroupError()
	case len(g.GetMembers()) > 0:
		return nil, consumerGroupInUseError()
	}

	delete(s.cluster.coordinator.groups, req.GetGroup())
	return &multiraftv1.DeleteConsumerGroupResponse{}, nil
}
