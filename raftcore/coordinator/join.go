package coordinator

import (
	"cmp"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *JoinRequest) serve(c *Coordinator) {
	if err := c.validateJoin(r); err != nil {
		r.Refuse(err)
		return
	}
	if b := c.serverAssignedGroups[r.Group]; b != nil {
		// The new member ID is not recorded as pending, because a KIP-848 group accepts any member
		// ID.
		if r.Member == "" && r.InstanceID == "" && r.RequireKnownMemberID {
			r.Reply(JoinResponse{Member: r.NewMemberID}, ErrMemberIDRequired)
			return
		}
		b.enqueue(r)
		return
	}
	g := c.classicGroups[r.Group]
	if g == nil {
		g = c.openClassic(r.Group)
	}
	g.join(r)
	g.unloadIfEmpty() // a refused join must not leave an empty group in memory
}

func (c *Coordinator) validateJoin(r *JoinRequest) error {
	size := 0
	for _, p := range r.Protocols {
		size += len(p.GetMetadata())
	}
	switch {
	case !isValidGroupID(r.Group):
		return ErrInvalidGroup
	case r.SessionMillis < SessionMillisMin || r.SessionMillis > SessionMillisMax:
		return ErrSessionTimeout
	case r.ProtocolType == "" || len(r.Protocols) == 0:
		return ErrInconsistentProtocol
	case size > c.limits.GenerationBytes:
		return ErrLimitReached
	case r.Member == "" && (c.memberCount >= c.limits.Members || c.classicGroups[r.Group] == nil && len(c.classicGroups) >= c.limits.Groups):
		return ErrLimitReached
	}
	return nil
}

func (g *classicGroup) join(r *JoinRequest) {
	same := g.memberByInstance(r.InstanceID)
	switch {
	case !g.hasCommonProtocol(r):
		r.Refuse(ErrInconsistentProtocol)
	case r.Member == "" && same != nil:
		g.replaceStaticMember(same, r)
	case r.Member == "" && r.InstanceID == "" && r.RequireKnownMemberID:
		g.issueMemberID(r)
	case r.Member == "":
		g.addNewMember(r, r.NewMemberID)
	case g.pendingMembers[r.Member]:
		delete(g.pendingMembers, r.Member)
		g.addNewMember(r, r.Member)
	default:
		m, err := g.findMember(r.Member, r.InstanceID)
		if err != nil {
			r.Refuse(err)
			return
		}
		g.rejoin(m, r)
	}
}

// hasCommonProtocol reports whether the joining member shares an assignment protocol with all other
// members.
func (g *classicGroup) hasCommonProtocol(r *JoinRequest) bool {
	return len(g.members) == 0 || r.ProtocolType == g.protocolType &&
		slices.ContainsFunc(r.Protocols, func(p *coordinatorv1.Protocol) bool { return g.allSupport(p.GetName()) })
}

func (g *classicGroup) allSupport(protocol string) bool {
	return !slices.ContainsFunc(g.members, func(m *classicMember) bool { return !m.supports(protocol) })
}

// issueMemberID replies with a new member ID. The client must join with it within its session
// timeout.
func (g *classicGroup) issueMemberID(r *JoinRequest) {
	g.pendingMembers[r.NewMemberID] = true
	g.coordinator.after(r.SessionMillis, func() {
		if g.pendingMembers[r.NewMemberID] {
			delete(g.pendingMembers, r.NewMemberID)
			g.maybeCompleteJoin()
			g.unloadIfEmpty()
		}
	})
	r.Reply(JoinResponse{Member: r.NewMemberID}, ErrMemberIDRequired)
}

func (g *classicGroup) addNewMember(r *JoinRequest, id string) {
	g.protocolType, g.lastJoinMillis = r.ProtocolType, g.coordinator.nowMillis
	g.add(&classicMember{Member: r.toMember(id, nil), pendingJoin: r.Reply})
	g.rebalance()
}

// toMember returns the member record for this request, with the given ID and assignment.
func (r *JoinRequest) toMember(id string, assignment []byte) *coordinatorv1.Member {
	return &coordinatorv1.Member{
		Id: id, Instance: r.InstanceID, ClientId: r.ClientID, Host: r.Host, SessionMs: r.SessionMillis,
		RebalanceMs: min(RebalanceMillisMax, max(0, cmp.Or(r.RebalanceMillis, r.SessionMillis))), Protocols: r.Protocols, Assignment: assignment,
	}
}

// rejoin handles a join from an existing member, which is taking part in a rebalance, has missed
// the previous response, or is requesting a rebalance.
func (g *classicGroup) rejoin(m *classicMember, r *JoinRequest) {
	leads := m.GetId() == g.leader
	if m.hasSameProtocols(r.Protocols) && (g.state == CompletingRebalance || g.state == Stable && !leads) {
		g.renewSession(m)
		r.Reply(g.joinResponse(m), nil)
		return
	}
	m.failPending(ErrRebalancing)
	m.Member, m.pendingJoin = r.toMember(m.GetId(), m.GetAssignment()), r.Reply
	g.rebalance()
}

// replaceStaticMember gives a static member's place to a new member with the same
// group.instance.id, as after a restart. A stable group does not rebalance unless the selected
// protocol changes.
func (g *classicGroup) replaceStaticMember(m *classicMember, r *JoinRequest) {
	m.failPending(ErrFencedInstance)
	if g.leader == m.GetId() {
		g.leader = r.NewMemberID
	}
	m.Member = r.toMember(r.NewMemberID, m.GetAssignment())
	g.renewSession(m)
	if g.state != Stable || g.selectProtocol() != g.protocol {
		m.pendingJoin = r.Reply
		g.rebalance()
		return
	}
	m.pendingJoin = r.Reply
	seq := g.stateSeq
	g.coordinator.replicate(generationCommand(g.toStored()), func(err error) {
		switch {
		// The member is gone, or a newer rebalance will answer its join.
		case m.removed || g.stateSeq != seq:
		case err != nil:
			g.rebalance()
		default:
			m.replyToJoin(g.staticJoinResponse(m, r), nil)
		}
	})
}

// staticJoinResponse builds the join response for a static member that rejoined without a
// rebalance. The group leader must not compute a new assignment in that case. If it does not
// support SkipAssignment, the response hides that it is the leader.
func (g *classicGroup) staticJoinResponse(m *classicMember, r *JoinRequest) JoinResponse {
	j := g.joinResponse(m)
	if j.Leader != j.Member {
		return j
	}
	if j.SkipAssignment = r.SupportsSkipAssignment; !j.SkipAssignment {
		j.Leader, j.Members = "", nil
	}
	return j
}

// joinResponse builds m's join response for the current generation.
func (g *classicGroup) joinResponse(m *classicMember) JoinResponse {
	j := JoinResponse{Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader, Member: m.GetId()}
	if j.Leader != j.Member {
		return j
	}
	for _, other := range g.members {
		j.Members = append(j.Members, other.toJoinResponseMember(g.protocol))
	}
	return j
}

// toJoinResponseMember returns the member as it appears in the group leader's join response.
func (m *classicMember) toJoinResponseMember(protocol string) *coordinatorv1.Member {
	i := slices.IndexFunc(m.GetProtocols(), func(p *coordinatorv1.Protocol) bool { return p.GetName() == protocol })
	return &coordinatorv1.Member{Id: m.GetId(), Instance: m.GetInstance(), Protocols: m.GetProtocols()[i : i+1]}
}

// selectProtocol returns the protocol that most members prefer, among those that all support. A tie
// is broken by the first member's order of preference.
func (g *classicGroup) selectProtocol() string {
	votes := map[string]int{} // never iterated, so the result is deterministic
	for _, m := range g.members {
		i := slices.IndexFunc(m.GetProtocols(), func(p *coordinatorv1.Protocol) bool { return g.allSupport(p.GetName()) })
		if i >= 0 {
			votes[m.GetProtocols()[i].GetName()]++
		}
	}
	best := ""
	for _, p := range g.members[0].GetProtocols() {
		if votes[p.GetName()] > votes[best] {
			best = p.GetName()
		}
	}
	return best
}
