package coordinator

import (
	"bytes"
	"cmp"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// classicMember is a member of a consumer group that uses the classic protocol. The embedded Member
// message is shared with the StateMachine, so never modify it; replace it with a changed copy.
type classicMember struct {
	*coordinatorv1.Member

	joinGroupCallback     func(JoinResponse, error) // set while its JoinGroup waits for the other members
	syncGroupCallback     func(SyncResponse, error) // set while its SyncGroup waits for the group leader
	awaitingSyncGroup     bool                      // joined this generation and has not sent SyncGroup yet
	sessionDeadlineMillis int64
	sessionTimer          *timer
	removedFromGroup      bool
}

func (m *classicMember) replyToJoinGroup(j JoinResponse, err error) {
	if reply := m.joinGroupCallback; reply != nil {
		m.joinGroupCallback = nil
		reply(j, err)
	}
}

func (m *classicMember) replyToSyncGroup(s SyncResponse, err error) {
	if reply := m.syncGroupCallback; reply != nil {
		m.syncGroupCallback = nil
		reply(s, err)
	}
}

func (m *classicMember) failPendingRequests(err error) {
	m.replyToJoinGroup(JoinResponse{}, err)
	m.replyToSyncGroup(SyncResponse{}, err)
}

// hasSameProtocols reports whether m joined with exactly these protocols and metadata.
func (m *classicMember) hasSameProtocols(protocols []*coordinatorv1.Protocol) bool {
	return slices.EqualFunc(m.GetProtocols(), protocols, func(a, b *coordinatorv1.Protocol) bool {
		return a.GetName() == b.GetName() && bytes.Equal(a.GetMetadata(), b.GetMetadata())
	})
}

func (m *classicMember) supportsProtocol(protocol string) bool {
	return slices.ContainsFunc(m.GetProtocols(), func(p *coordinatorv1.Protocol) bool {
		return p.GetName() == protocol
	})
}

func (g *classicGroup) memberByID(id string) *classicMember {
	i := slices.IndexFunc(g.members, func(m *classicMember) bool { return m.GetId() == id })
	if i < 0 {
		return nil
	}
	return g.members[i]
}

func (g *classicGroup) memberByInstanceID(name string) *classicMember {
	i := slices.IndexFunc(g.members, func(m *classicMember) bool { return name != "" && m.GetInstance() == name })
	if i < 0 {
		return nil
	}
	return g.members[i]
}

// findMember returns the member that sent a request. It returns ErrFencedInstance if the request's
// group.instance.id belongs to another member.
func (g *classicGroup) findMember(id, instance string) (*classicMember, error) {
	if instance != "" {
		m := g.memberByInstanceID(instance)
		switch {
		case m == nil:
			return nil, ErrUnknownMember
		case m.GetId() != id:
			return nil, ErrFencedInstance
		}
		return m, nil
	}

	if m := g.memberByID(id); m != nil {
		return m, nil
	}
	return nil, ErrUnknownMember
}

// findMemberInGeneration returns the classic group and member that sent a request, after
// checking the request's generation.
func (c *Coordinator) findMemberInGeneration(
	group string, generation int32, id, instance string,
) (*classicGroup, *classicMember, error) {
	g := c.classicGroups[group]
	if g == nil {
		return nil, nil, ErrUnknownMember
	}

	m, err := g.findMember(id, instance)
	if err == nil && generation != cmp.Or(m.GetGeneration(), g.generation) {
		err = ErrOldGeneration
	}
	return g, m, err
}

// renewSession restarts m's session timeout.
func (g *classicGroup) renewSession(m *classicMember) {
	m.sessionDeadlineMillis = g.coordinator.nowMillis + m.GetSessionMs()
}

// scheduleSessionExpiry removes m when its session expires. A member that is waiting for a
// JoinGroup or SyncGroup response does not expire.
func (g *classicGroup) scheduleSessionExpiry(m *classicMember) {
	m.sessionTimer = g.coordinator.scheduleAfter(m.sessionDeadlineMillis-g.coordinator.nowMillis, func() {
		if m.removedFromGroup {
			return
		}
		if m.joinGroupCallback != nil || m.syncGroupCallback != nil {
			g.renewSession(m)
		}
		if m.sessionDeadlineMillis > g.coordinator.nowMillis {
			g.scheduleSessionExpiry(m)
			return
		}

		g.removeMember(m)
		g.rebalance()
	})
}

func (r *HeartbeatRequest) serveOnCoordinator(c *Coordinator) {
	if b := c.serverAssignedGroups[r.Group]; b != nil {
		b.enqueue(r)
		return
	}

	g, m, err := c.findMemberInGeneration(r.Group, r.Generation, r.MemberID, r.InstanceID)
	if err == nil {
		g.renewSession(m)
		if g.state == PreparingRebalance {
			err = ErrRebalancing
		}
	}

	r.Reply(err)
}

func (r *LeaveRequest) serveOnCoordinator(c *Coordinator) {
	if b := c.serverAssignedGroups[r.Group]; b != nil {
		b.enqueue(r)
		return
	}

	g := c.classicGroups[r.Group]
	if g == nil {
		r.Reply(slices.Repeat([]error{ErrUnknownMember}, len(r.Members)), nil)
		return
	}

	errs := make([]error, len(r.Members))
	for i, identity := range r.Members {
		errs[i] = g.handleLeaveGroup(identity)
	}
	r.Reply(errs, nil)
}

func (g *classicGroup) handleLeaveGroup(identity MemberIdentity) error {
	if g.pendingMemberIDs[identity.MemberID] != nil {
		g.abandonPendingJoin(identity.MemberID)
		return nil
	}

	m := g.memberByInstanceID(identity.InstanceID)
	if m == nil || identity.MemberID != "" {
		var err error
		m, err = g.findMember(identity.MemberID, identity.InstanceID)
		if err != nil {
			return err
		}
	}

	g.removeMember(m)
	g.rebalance()
	return nil
}
