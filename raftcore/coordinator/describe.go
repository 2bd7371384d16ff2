package coordinator

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *DescribeGroupRequest) serveOnCoordinator(c *Coordinator) {
	d := c.describeGroup(r.Group)
	if r.NowMillis != 0 {
		d.ResetRefusal = c.checkResetIsSafe(r.Group, r.NowMillis)
	}
	r.Reply(d, nil)
}

func (c *Coordinator) describeGroup(id string) GroupDescription {
	g := c.classicGroups[id]
	s := c.stateMachine.groups[id]
	switch {
	case c.serverAssignedGroups[id] != nil:
		return c.serverAssignedGroups[id].describe()
	case g == nil && s == nil:
		return GroupDescription{Group: id, State: Dead}
	case g == nil:
		return GroupDescription{
			Group:                    id,
			State:                    Empty,
			ProtocolType:             s.generation.GetProtocolType(),
			UsesServerSideAssignment: s.generation.GetBalanced(),
			GroupEpoch:               s.generation.GetNumber(),
		}
	}

	d := GroupDescription{Group: id, State: g.state, ProtocolType: g.protocolType, Protocol: g.protocol}
	for _, m := range g.members {
		d.Members = append(d.Members, m.describe(g.protocol))
	}
	return d
}

// describe describes the stored state of g. It omits pending changes, which may still fail.
func (g *serverAssignedGroup) describe() GroupDescription {
	s := g.coordinator.stateMachine.groups[g.id]
	if s == nil {
		return GroupDescription{Group: g.id, State: Dead}
	}

	d := GroupDescription{
		Group:                    g.id,
		State:                    Empty,
		ProtocolType:             consumerProtocolType,
		Protocol:                 s.generation.GetProtocol(),
		UsesServerSideAssignment: true,
		GroupEpoch:               s.generation.GetNumber(),
	}

	for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
		m := s.consumers[id]
		d.ServerAssignedMembers = append(d.ServerAssignedMembers, m)
		if d.State == Empty {
			d.State = Stable
		}
		if len(m.GetRevoked()) > 0 ||
			!slices.Equal(partitionSetFromProto(m.GetReads()), partitionSetFromProto(m.GetTarget())) {
			d.State = Reconciling
		}

		// Do not report Stable while the member has not been sent some of its partitions, because
		// an open transaction may still change their offsets. Some clients exit once they have read
		// all their partitions, and they take Stable to mean that their assignment is complete.
		live := g.members[id]
		if live != nil && slices.ContainsFunc(live.withheldPartitions, live.assignedPartitions.has) {
			d.State = Reconciling
		}
	}

	return d
}

// describe returns a description of the member. A member has separate metadata for each assignment
// strategy that it supports. The description includes only the metadata for the strategy named
// protocol, if any.
func (m *classicMember) describe(protocol string) *coordinatorv1.Member {
	d := &coordinatorv1.Member{
		Id:         m.GetId(),
		Instance:   m.GetInstance(),
		ClientId:   m.GetClientId(),
		Host:       m.GetHost(),
		Assignment: m.GetAssignment(),
	}

	for _, p := range m.GetProtocols() {
		if p.GetName() == protocol {
			d.Protocols = []*coordinatorv1.Protocol{p}
		}
	}
	return d
}

func (r *ListGroupsRequest) serveOnCoordinator(c *Coordinator) {
	ids := maps.Clone(c.stateMachine.groups)
	for id := range c.classicGroups { // builds a set, so order does not matter
		ids[id] = nil
	}

	for id := range c.serverAssignedGroups { // builds a set, so order does not matter
		ids[id] = nil
	}

	all := make([]GroupDescription, 0, len(ids))
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		all = append(all, c.describeGroup(id))
	}
	r.Reply(all, nil)
}

func (r *DeleteGroupRequest) serveOnCoordinator(c *Coordinator) {
	g := c.classicGroups[r.Group]
	switch {
	case len(c.stateMachine.pendingOffsets.byGroup[r.Group]) > 0:
		r.Refuse(ErrGroupNotEmpty)
	case g == nil && c.stateMachine.groups[r.Group] == nil:
		r.Refuse(ErrUnknownGroup)
	case c.serverAssignedGroups[r.Group] != nil:
		r.Refuse(ErrGroupNotEmpty)
	case g == nil:
		c.deleteGroup(r.Group, r.Reply)
	case g.state != Empty:
		r.Refuse(ErrGroupNotEmpty)
	default:
		// The consumer group is empty and may be deleted. Clients that were given a member ID but
		// have not joined with it do not count as members, so discard their IDs.
		clear(g.pendingMemberIDs)
		g.dropFromMemoryIfEmpty()
		if c.stateMachine.groups[r.Group] == nil && !g.emptyStateWriteInFlight {
			r.Reply(nil)
			return
		}
		c.deleteGroup(r.Group, r.Reply)
	}
}

// AsClassicMember presents a member of a KIP-848 consumer group as a classic member, for tools that
// know only those. Its assignment omits the topics that topicName does not find.
func AsClassicMember(m *coordinatorv1.Consumer, topicName func(id uint64) (string, bool)) *coordinatorv1.Member {
	var assigned []consumerprotocol.Partitions
	for _, a := range m.GetReads() {
		if name, ok := topicName(a.GetTopicId()); ok {
			assigned = append(assigned, consumerprotocol.Partitions{Topic: name, Partitions: a.GetPartitions()})
		}
	}

	return &coordinatorv1.Member{
		Id:          m.GetId(),
		Instance:    m.GetInstance(),
		ClientId:    m.GetClientId(),
		Host:        m.GetHost(),
		RebalanceMs: m.GetRebalanceMs(),
		Assignment:  consumerprotocol.AppendAssignment(nil, assigned),
	}
}
