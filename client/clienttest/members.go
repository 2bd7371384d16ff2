package clienttest

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// heartbeatMillis is how often members say that they are there.
const heartbeatMillis = 20

// groupCoordinator holds the consumer groups and assigns partitions to their members. Cluster.mu
// guards it.
type groupCoordinator struct {
	cluster   *Cluster
	groups    map[string]*multiraftv1.DescribeConsumerGroupResponse // by consumer group name
	consumers map[string]*consumer                                  // by member ID
}

// consumer is a member of a group that came by a heartbeat.
type consumer struct {
	epoch  int32
	topics []string
	reads  []*multiraftv1.TopicPartition // nobody else does
	leaves []*multiraftv1.TopicPartition // it was told to let go of them, and has not said that it did
}

// ForgetConsumers removes all members from a consumer group, as if their sessions had timed out.
func (c *Cluster) ForgetConsumers(group string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g := c.coordinator.groups[group]; g != nil {
		for _, m := range slices.Clone(g.GetMembers()) {
			c.coordinator.forget(g, m.GetMemberId())
		}
	}
}

// ConsumerHeartbeat deals partitions to members in turn. A member gets one as soon as the one before says that it reads it no more.
func (s *consumerService) ConsumerHeartbeat(_ context.Context, req *multiraftv1.ConsumerHeartbeatRequest) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	g := s.c.coordinator.groups[req.GetGroup()]
	if g == nil {
		g = &multiraftv1.DescribeConsumerGroupResponse{Group: req.GetGroup(), Coordinator: s.node}
		s.c.coordinator.groups[req.GetGroup()] = g
	}
	id := req.GetMemberId()
	m := s.c.coordinator.consumers[id]
	switch {
	case req.GetMemberEpoch() == 0:
		s.c.coordinator.forget(g, id)
		m = &consumer{topics: req.GetTopics()}
		s.c.coordinator.consumers[id] = m
		g.Members = append(g.Members, &multiraftv1.ConsumerGroupMember{MemberId: id, ClientId: req.GetClientId()})
	case m == nil || req.GetMemberEpoch() > m.epoch:
		return nil, consumerReplaced()
	case req.GetMemberEpoch() < 0:
		s.c.coordinator.forget(g, id)
		return &multiraftv1.ConsumerHeartbeatResponse{MemberEpoch: req.GetMemberEpoch()}, nil
	}
	named := partitions(req.GetReads())
	m.leaves = slices.DeleteFunc(m.leaves, func(p *multiraftv1.TopicPartition) bool { return !among(p, named) })
	s.c.coordinator.deal(g, id)
	resp := &multiraftv1.ConsumerHeartbeatResponse{MemberEpoch: m.epoch, HeartbeatIntervalMs: heartbeatMillis}
	for _, p := range m.reads {
		resp.Reads = append(resp.Reads, &multiraftv1.PartitionsOfTopic{Topic: p.GetTopic(), TopicId: p.GetTopicId(), Partitions: []uint32{p.GetPartition()}})
		if at := s.c.coordinator.positionOf(g, &multiraftv1.OffsetToCommit{TopicId: p.GetTopicId(), Partition: p.GetPartition()}); at.Committed != nil && !among(p, named) {
			resp.Committed = append(resp.Committed, proto.CloneOf(at))
		}
	}
	return resp, nil
}

func partitions(topics []*multiraftv1.PartitionsOfTopic) (all []*multiraftv1.TopicPartition) {
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			all = append(all, &multiraftv1.TopicPartition{TopicId: t.GetTopicId(), Partition: p})
		}
	}
	return all
}

func consumerReplaced() error {
	return statusOf(refusal(codes.FailedPrecondition, "CONSUMER_REPLACED", "this member was removed from the consumer group", 0))
}

func (c *groupCoordinator) forget(g *multiraftv1.DescribeConsumerGroupResponse, id string) {
	delete(c.consumers, id)
	g.Members = slices.DeleteFunc(g.Members, func(m *multiraftv1.ConsumerGroupMember) bool { return m.GetMemberId() == id })
	c.show(g)
}

// deal brings a member as close to its part as the others let it.
func (c *groupCoordinator) deal(g *multiraftv1.DescribeConsumerGroupResponse, id string) {
	m := c.consumers[id]
	part := c.part(g, id)
	reads := slices.DeleteFunc(slices.Clone(part), func(p *multiraftv1.TopicPartition) bool { return c.taken(g, p, id) || among(p, m.leaves) })
	for _, p := range m.reads {
		if !among(p, part) {
			m.leaves = append(m.leaves, p)
		}
	}
	if m.epoch == 0 || !slices.EqualFunc(reads, m.reads, same) {
		m.epoch++
	}
	m.reads = reads
	c.show(g)
}

// part is what a member reads in the end.
func (c *groupCoordinator) part(g *multiraftv1.DescribeConsumerGroupResponse, id string) (all []*multiraftv1.TopicPartition) {
	turn := slices.IndexFunc(g.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool { return m.GetMemberId() == id })
	for _, name := range c.consumers[id].topics {
		for i := range c.partitionsOf(name) {
			if i%len(g.GetMembers()) == turn {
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

// taken says that a member other than id has a partition, or may still be reading it.
func (c *groupCoordinator) taken(g *multiraftv1.DescribeConsumerGroupResponse, p *multiraftv1.TopicPartition, id string) bool {
	return slices.ContainsFunc(g.GetMembers(), func(other *multiraftv1.ConsumerGroupMember) bool {
		m := c.consumers[other.GetMemberId()]
		return other.GetMemberId() != id && m != nil && (among(p, m.reads) || among(p, m.leaves))
	})
}

// show has the group described as it is.
func (c *groupCoordinator) show(g *multiraftv1.DescribeConsumerGroupResponse) {
	for _, p := range g.GetPositions() {
		p.MemberId = ""
	}
	g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY
	if len(g.GetMembers()) > 0 {
		g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE
	}
	for _, shown := range g.GetMembers() {
		m := c.consumers[shown.GetMemberId()]
		if m == nil {
			continue // of SetConsumerGroup
		}
		if len(m.leaves) > 0 || !slices.EqualFunc(m.reads, c.part(g, shown.GetMemberId()), same) {
			g.State = multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING
		}
		shown.Partitions = m.reads
		for _, p := range m.reads {
			if c.cluster.byID(p.GetTopicId()) != nil {
				c.positionOf(g, &multiraftv1.OffsetToCommit{TopicId: p.GetTopicId(), Partition: p.GetPartition()}).MemberId = shown.GetMemberId()
			}
		}
	}
}

func same(a, b *multiraftv1.TopicPartition) bool {
	return a.GetTopicId() == b.GetTopicId() && a.GetPartition() == b.GetPartition()
}

func among(p *multiraftv1.TopicPartition, all []*multiraftv1.TopicPartition) bool {
	return slices.ContainsFunc(all, func(other *multiraftv1.TopicPartition) bool { return same(p, other) })
}

// mayCommit says whether a commit comes from a member, or from who is none while there are none.
func (c *groupCoordinator) mayCommit(g *multiraftv1.DescribeConsumerGroupResponse, req *multiraftv1.CommitOffsetsRequest) error {
	m := c.consumers[req.GetMemberId()]
	switch {
	case req.GetMemberId() == "" && len(g.GetMembers()) > 0:
		return consumerGroupInUse()
	case req.GetMemberId() != "" && (m == nil || m.epoch != req.GetMemberEpoch()):
		return consumerReplaced()
	}
	return nil
}
