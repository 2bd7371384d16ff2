package clienttest

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// heartbeatMillis is the heartbeat interval for consumer group members.
const heartbeatMillis = 20

// groupCoordinator holds the consumer groups and assigns partitions to their members. Cluster.mu
// guards it.
type groupCoordinator struct {
	cluster *Cluster
	groups  map[string]*multiraftv1.DescribeConsumerGroupResponse // by consumer group name
	members map[string]*groupMember                               // by member ID
}

// groupMember is a consumer group member that joined through ConsumerHeartbeat.
type groupMember struct {
	epoch    int32
	topics   []string
	assigned []*multiraftv1.TopicPartition // partitions currently assigned to the member
	revoking []*multiraftv1.TopicPartition // revoked partitions that the member has not released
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
func (s *consumerService) ConsumerHeartbeat(_ context.Context, req *multiraftv1.ConsumerHeartbeatRequest) (*multiraftv1.ConsumerHeartbeatResponse, error) {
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
		m = &groupMember{topics: req.GetTopics()}
		s.cluster.coordinator.members[id] = m
		g.Members = append(g.Members, &multiraftv1.ConsumerGroupMember{MemberId: id, ClientId: req.GetClientId()})
	case m == nil || req.GetMemberEpoch() > m.epoch:
		return nil, consumerReplacedError()
	case req.GetMemberEpoch() < 0:
		s.cluster.coordinator.removeMember(g, id)
		return &multiraftv1.ConsumerHeartbeatResponse{MemberEpoch: req.GetMemberEpoch()}, nil
	}
	owned := flattenPartitions(req.GetReads())
	m.revoking = slices.DeleteFunc(m.revoking, func(p *multiraftv1.TopicPartition) bool { return !inPartitions(p, owned) })
	s.cluster.coordinator.reconcile(g, id)
	resp := &multiraftv1.ConsumerHeartbeatResponse{MemberEpoch: m.epoch, HeartbeatIntervalMs: heartbeatMillis}
	for _, p := range m.assigned {
		resp.Reads = append(resp.Reads, &multiraftv1.PartitionsOfTopic{Topic: p.GetTopic(), TopicId: p.GetTopicId(), Partitions: []uint32{p.GetPartition()}})
		if at := s.cluster.coordinator.positionOf(g, &multiraftv1.OffsetToCommit{TopicId: p.GetTopicId(), Partition: p.GetPartition()}); at.Committed != nil && !inPartitions(p, owned) {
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

func consumerReplacedError() error {
	return statusOf(appendError(codes.FailedPrecondition, "CONSUMER_REPLACED", "this member was removed from the consumer group", 0))
}

func (c *groupCoordinator) removeMember(g *multiraftv1.DescribeConsumerGroupResponse, id string) {
	delete(c.members, id)
	g.Members = slices.DeleteFunc(g.Members, func(m *multiraftv1.ConsumerGroupMember) bool { return m.GetMemberId() == id })
	c.updateDescription(g)
}

// reconcile moves a member toward its target assignment. The member gets a new partition only after
// the previous owner has released it.
func (c *groupCoordinator) reconcile(g *multiraftv1.DescribeConsumerGroupResponse, id string) {
	m := c.members[id]
	target := c.targetAssignment(g, id)
	reads := slices.DeleteFunc(slices.Clone(target), func(p *multiraftv1.TopicPartition) bool {
		return c.ownedByOther(g, p, id) || inPartitions(p, m.revoking)
	})
	for _, p := range m.assigned {
		if !inPartitions(p, target) {
			m.revoking = append(m.revoking, p)
		}
	}
	if m.epoch == 0 || !slices.EqualFunc(reads, m.assigned, samePartition) {
		m.epoch++
	}
	m.assigned = reads
	c.updateDescription(g)
}

// targetAssignment returns the partitions that a member owns once the rebalance is complete.
func (c *groupCoordinator) targetAssignment(g *multiraftv1.DescribeConsumerGroupResponse, id string) (all []*multiraftv1.TopicPartition) {
	index := slices.IndexFunc(g.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool { return m.GetMemberId() == id })
	for _, name := range c.members[id].topics {
		for i := range c.partitionsOf(name) {
			if i%len(g.GetMembers()) == index {
				all = append(all, &multiraftv1.TopicPartition{Topic: name, TopicId: c.cluster.topics[name].id, Partition: uint32(i)})
			}
		}
	}
	return all
}

func (c *groupCoordinator) partitionsOf(name string) []*partition {
	if t := c.cluster.topics[name]; t != nil {
		return t.partitions
	}
	return nil
}

// ownedByOther reports whether a member other than id owns p or has not released it yet.
func (c *groupCoordinator) ownedByOther(g *multiraftv1.DescribeConsumerGroupResponse, p *multiraftv1.TopicPartition, id string) bool {
	return slices.ContainsFunc(g.GetMembers(), func(other *multiraftv1.ConsumerGroupMember) bool {
		m := c.members[other.GetMemberId()]
		return other.GetMemberId() != id && m != nil && (inPartitions(p, m.assigned) || inPartitions(p, m.revoking))
	})
}

// updateDescription updates the state, the members' partitions and the partition owners in g.
func (c *groupCoordinator) updateDescription(g *multiraftv1.DescribeConsumerGroupResponse) {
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
			continue // the member was added by SetConsumerGroup
		}
		if len(m.revoking) > 0 || !slices.EqualFunc(m.assigned, c.targetAssignment(g, member.GetMemberId()), samePartition) {
			g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING
		}
		member.Partitions = m.assigned
		for _, p := range m.assigned {
			if c.cluster.topicByID(p.GetTopicId()) != nil {
				c.positionOf(g, &multiraftv1.OffsetToCommit{TopicId: p.GetTopicId(), Partition: p.GetPartition()}).MemberId = member.GetMemberId()
			}
		}
	}
}

func samePartition(a, b *multiraftv1.TopicPartition) bool {
	return a.GetTopicId() == b.GetTopicId() && a.GetPartition() == b.GetPartition()
}

func inPartitions(p *multiraftv1.TopicPartition, all []*multiraftv1.TopicPartition) bool {
	return slices.ContainsFunc(all, func(other *multiraftv1.TopicPartition) bool { return samePartition(p, other) })
}

// checkCommit validates the sender of an offset commit. A member must have the current member
// epoch. A non-member may commit only while the consumer group is empty.
func (c *groupCoordinator) checkCommit(g *multiraftv1.DescribeConsumerGroupResponse, req *multiraftv1.CommitOffsetsRequest) error {
	m := c.members[req.GetMemberId()]
	switch {
	case req.GetMemberId() == "" && len(g.GetMembers()) > 0:
		return consumerGroupInUseError()
	case req.GetMemberId() != "" && (m == nil || m.epoch != req.GetMemberEpoch()):
		return consumerReplacedError()
	}
	return nil
}
