package clienttest

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// heartbeatIntervalMillis is how often consumer group members must send a heartbeat.
const heartbeatIntervalMillis = 20

// groupCoordinator holds the consumer groups and assigns partitions to their members. Cluster.mu
// guards it.
type groupCoordinator struct {
	cluster *Cluster
	groups  map[string]*multiraftv1.DescribeConsumerGroupResponse // by consumer group name
	members map[string]*groupMember                               // by member ID
}

// groupMember is a consumer group member that joined through ConsumerHeartbeat.
type groupMember struct {
	epoch              int32
	subscribedTopics   []string
	assignedPartitions []*multiraftv1.TopicPartition // partitions currently assigned to the member
	revokingPartitions []*multiraftv1.TopicPartition // revoked, but not yet released by the member
}

// ForgetConsumers removes all members from a consumer group, as if their sessions had timed out.
func (c *Cluster) ForgetConsumers(group string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.coordinator.groups[group]; g != nil {
		for _, m := range slices.Clone(g.GetMembers()) {
			c.coordinator.removeMember(g, m.GetMemberId())
		}
	}
}

// ConsumerHeartbeat assigns partitions to members round robin. A member gets a partition as soon as
// the previous owner has released it.
func (s *consumerService) ConsumerHeartbeat(
	_ context.Context, req *multiraftv1.ConsumerHeartbeatRequest,
) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	g := s.cluster.coordinator.groups[req.GetGroup()]
	if g == nil {
		g = &multiraftv1.DescribeConsumerGroupResponse{Group: req.GetGroup(), Coordinator: s.nodeID}
		s.cluster.coordinator.groups[req.GetGroup()] = g
	}

	id := req.GetMemberId()
	m := s.cluster.coordinator.members[id]
	switch {
	case req.GetMemberEpoch() == 0:
		s.cluster.coordinator.removeMember(g, id)
		m = &groupMember{subscribedTopics: req.GetTopics()}
		s.cluster.coordinator.members[id] = m
		g.Members = append(g.Members, &multiraftv1.ConsumerGroupMember{MemberId: id, ClientId: req.GetClientId()})
	case m == nil || req.GetMemberEpoch() > m.epoch:
		return nil, memberFencedError()
	case req.GetMemberEpoch() < 0:
		s.cluster.coordinator.removeMember(g, id)
		return &multiraftv1.ConsumerHeartbeatResponse{MemberEpoch: req.GetMemberEpoch()}, nil
	}

	owned := flattenPartitions(req.GetReads())
	m.revokingPartitions = slices.DeleteFunc(m.revokingPartitions, func(p *multiraftv1.TopicPartition) bool {
		return !partitionInList(p, owned)
	})
	s.cluster.coordinator.reconcileAssignment(g, id)

	resp := &multiraftv1.ConsumerHeartbeatResponse{MemberEpoch: m.epoch, HeartbeatIntervalMs: heartbeatIntervalMillis}
	for _, p := range m.assignedPartitions {
		resp.Reads = append(resp.Reads, &multiraftv1.PartitionsOfTopic{
			Topic:      p.GetTopic(),
			TopicId:    p.GetTopicId(),
			Partitions: []uint32{p.GetPartition()},
		})

		at := s.cluster.coordinator.findOrAddCommittedOffset(g, &multiraftv1.OffsetToCommit{
			TopicId:   p.GetTopicId(),
			Partition: p.GetPartition(),
		})
		if at.Committed != nil && !partitionInList(p, owned) {
			resp.Committed = append(resp.Committed, proto.CloneOf(at))
		}
	}

	return resp, nil
}

func flattenPartitions(topics []*multiraftv1.PartitionsOfTopic) (all []*multiraftv1.TopicPartition) {
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			all = append(all, &multiraftv1.TopicPartition{TopicId: t.GetTopicId(), Partition: p})
		}
	}
	return all
}

func memberFencedError() error {
	return toStatusError(newAppendError(codes.FailedPrecondition, "CONSUMER_REPLACED",
		"this member was removed from the consumer group", 0))
}

func (c *groupCoordinator) removeMember(g *multiraftv1.DescribeConsumerGroupResponse, memberID string) {
	delete(c.members, memberID)
	g.Members = slices.DeleteFunc(g.Members, func(m *multiraftv1.ConsumerGroupMember) bool {
		return m.GetMemberId() == memberID
	})
	c.refreshGroupDescription(g)
}

// reconcileAssignment moves a consumer group member toward the partitions that it should own after
// the rebalance. The member gets a new partition only after the previous owner has released it.
func (c *groupCoordinator) reconcileAssignment(g *multiraftv1.DescribeConsumerGroupResponse, memberID string) {
	m := c.members[memberID]
	target := c.targetAssignment(g, memberID)
	assignable := slices.DeleteFunc(slices.Clone(target), func(p *multiraftv1.TopicPartition) bool {
		return c.ownedByOtherMember(g, p, memberID) || partitionInList(p, m.revokingPartitions)
	})

	for _, p := range m.assignedPartitions {
		if !partitionInList(p, target) {
			m.revokingPartitions = append(m.revokingPartitions, p)
		}
	}

	if m.epoch == 0 || !slices.EqualFunc(assignable, m.assignedPartitions, samePartition) {
		m.epoch++
	}

	m.assignedPartitions = assignable
	c.refreshGroupDescription(g)
}

// targetAssignment returns the partitions that a member owns once the rebalance is complete.
func (c *groupCoordinator) targetAssignment(
	g *multiraftv1.DescribeConsumerGroupResponse, memberID string,
) (partitions []*multiraftv1.TopicPartition) {
	index := slices.IndexFunc(g.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool {
		return m.GetMemberId() == memberID
	})
	for _, name := range c.members[memberID].subscribedTopics {
		for i := range c.partitionsOf(name) {
			if i%len(g.GetMembers()) == index {
				partitions = append(partitions, &multiraftv1.TopicPartition{
					Topic:     name,
					TopicId:   c.cluster.topics[name].id,
					Partition: uint32(i),
				})
			}
		}
	}
	return partitions
}

func (c *groupCoordinator) partitionsOf(topicName string) []*partition {
	if t := c.cluster.topics[topicName]; t != nil {
		return t.partitions
	}
	return nil
}

// ownedByOtherMember reports whether a consumer group member other than the given one owns
// partition p. A member owns a partition while it is assigned or still being revoked.
func (c *groupCoordinator) ownedByOtherMember(
	g *multiraftv1.DescribeConsumerGroupResponse, p *multiraftv1.TopicPartition, id string,
) bool {
	return slices.ContainsFunc(g.GetMembers(), func(other *multiraftv1.ConsumerGroupMember) bool {
		m := c.members[other.GetMemberId()]
		return other.GetMemberId() != id && m != nil &&
			(partitionInList(p, m.assignedPartitions) || partitionInList(p, m.revokingPartitions))
	})
}

// refreshGroupDescription recomputes the consumer group state, each member's partitions and each
// partition's owner in g.
func (c *groupCoordinator) refreshGroupDescription(g *multiraftv1.DescribeConsumerGroupResponse) {
	for _, p := range g.GetPositions() {
		p.MemberId = ""
	}

	g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY
	if len(g.GetMembers()) > 0 {
		g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE
	}

	for _, member := range g.GetMembers() {
		m := c.members[member.GetMemberId()]
		if m == nil {
			continue // members added by SetConsumerGroup have no heartbeat state
		}
		if len(m.revokingPartitions) > 0 ||
			!slices.EqualFunc(m.assignedPartitions, c.targetAssignment(g, member.GetMemberId()), samePartition) {
			g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING
		}

		member.Partitions = m.assignedPartitions
		for _, p := range m.assignedPartitions {
			if c.cluster.topicByID(p.GetTopicId()) != nil {
				c.findOrAddCommittedOffset(g, &multiraftv1.OffsetToCommit{
					TopicId:   p.GetTopicId(),
					Partition: p.GetPartition(),
				}).MemberId = member.GetMemberId()
			}
		}
	}
}

func samePartition(a, b *multiraftv1.TopicPartition) bool {
	return a.GetTopicId() == b.GetTopicId() && a.GetPartition() == b.GetPartition()
}

func partitionInList(p *multiraftv1.TopicPartition, all []*multiraftv1.TopicPartition) bool {
	return slices.ContainsFunc(all, func(other *multiraftv1.TopicPartition) bool { return samePartition(p, other) })
}

// checkOffsetCommit validates the sender of an offset commit. A member must have the current member
// epoch. A non-member may commit only while the consumer group is empty, or in a reset.
func (c *groupCoordinator) checkOffsetCommit(
	g *multiraftv1.DescribeConsumerGroupResponse, req *multiraftv1.CommitOffsetsRequest,
) error {
	m := c.members[req.GetMemberId()]
	switch {
	case req.GetResetId() != "" && g.GetResetRefusal() != "":
		return toStatusError(newAppendError(codes.FailedPrecondition, "CONSUMER_GROUP_IN_USE", g.GetResetRefusal(), 0))
	case req.GetResetId() == "" && req.GetMemberId() == "" && len(g.GetMembers()) > 0:
		return consumerGroupInUseError()
	case req.GetMemberId() != "" && (m == nil || m.epoch != req.GetMemberEpoch()):
		return memberFencedError()
	}
	return nil
}
