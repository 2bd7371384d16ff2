package coordinator

import (
	"cmp"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *JoinRequest) serveOnCoordinator(c *Coordinator) {
	if err := c.validateJoin(r); err != nil {
		r.Refuse(err)
		return
	}

	if b := c.serverAssignedGroups[r.Group]; b != nil {
		// Return a new member ID, with which the client must join again. There is no need to
		// remember the ID, because a KIP-848 consumer group accepts any member ID.
		if r.MemberID == "" && r.InstanceID == "" && r.RequireKnownMemberID {
			r.Reply(JoinResponse{MemberID: r.GeneratedMemberID}, ErrMemberIDRequired)
			return
		}
		b.enqueue(r)
		return
	}

	g := c.classicGroups[r.Group]
	if g == nil {
		g = c.loadClassicGroup(r.Group)
	}

	g.handleJoinGroup(r)
	g.dropFromMemoryIfEmpty() // a refused join must not leave an empty group in memory
}

func (c *Coordinator) validateJoin(r *JoinRequest) error {
	switch {
	case !isValidGroupID(r.Group):
		return ErrInvalidGroupID
	case r.SessionTimeoutMillis < SessionTimeoutMillisMin || r.SessionTimeoutMillis > SessionTimeoutMillisMax:
		return ErrInvalidSessionTimeout
	case r.ProtocolType == "" || len(r.Protocols) == 0:
		return ErrInconsistentProtocol
	case protocolMetadataBytes(r.Protocols) > c.limits.GenerationBytes:
		return ErrLimitReached
	case r.MemberID == "" &&
		(c.memberCount >= c.limits.Members ||
			c.classicGroups[r.Group] == nil && len(c.classicGroups) >= c.limits.Groups):
		return ErrLimitReached
	case c.keepsPartitionsAcrossReset(r):
		return ErrOldGeneration
	}
	return nil
}

func protocolMetadataBytes(protocols []*coordinatorv1.Protocol) (size int) {
	for _, p := range protocols {
		size += len(p.GetMetadata())
	}
	return size
}

// metadataBytesAfterJoin returns the total size that the members' metadata would have if r were
// accepted.
func (g *classicGroup) metadataBytesAfterJoin(r *JoinRequest) int {
	size := protocolMetadataBytes(r.Protocols)
	for _, m := range g.members {
		if replaced := m.GetId() == r.MemberID || r.InstanceID != "" && m.GetInstance() == r.InstanceID; !replaced {
			size += protocolMetadataBytes(m.GetProtocols())
		}
	}
	return size
}

func (g *classicGroup) handleJoinGroup(r *JoinRequest) {
	same := g.memberByInstanceID(r.InstanceID)
	switch {
	case !g.hasCommonProtocol(r):
		r.Refuse(ErrInconsistentProtocol)
	case g.metadataBytesAfterJoin(r) > g.coordinator.limits.GenerationBytes:
		r.Refuse(ErrLimitReached)
	case r.MemberID == "" && same != nil:
		g.replaceStaticMember(same, r)
	case r.MemberID == "" && r.InstanceID == "" && r.RequireKnownMemberID:
		g.issueMemberID(r)
	case r.MemberID == "":
		g.addNewMember(r, r.GeneratedMemberID)
	case g.pendingMemberIDs[r.MemberID] != nil:
		g.removePendingJoin(r.MemberID)
		g.addNewMember(r, r.MemberID)
	default:
		m, err := g.findMember(r.MemberID, r.InstanceID)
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
		slices.ContainsFunc(r.Protocols, func(p *coordinatorv1.Protocol) bool {
			return g.allMembersSupport(p.GetName())
		})
}

func (g *classicGroup) allMembersSupport(protocol string) bool {
	return !slices.ContainsFunc(g.members, func(m *classicMember) bool { return !m.supportsProtocol(protocol) })
}

func (g *classicGroup) addNewMember(r *JoinRequest, id string) {
	m := &classicMember{Member: r.toMember(id, nil), joinGroupCallback: r.Reply}
	candidate := newMember{
		group: g.id, user: r.User, bytes: m.memoryBytes(), commitsOffsets: r.ProtocolType == consumerProtocolType,
	}
	if candidate.commitsOffsets && len(g.members) == 0 {
		// The classic protocol does not require a valid subscription.
		if subscription, err := parseSubscription(r.Protocols); err == nil {
			candidate.topics = subscription.Topics
		}
	}

	if err := g.coordinator.admitMember(candidate); err != nil {
		r.Refuse(err)
		g.maybeCompleteJoin() // the rebalance may have waited for this member
		return
	}

	g.protocolType = r.ProtocolType
	g.lastJoinMillis = g.coordinator.nowMillis
	g.addMember(m)
	g.rebalance()
}

// toMember returns the member record for this request, with the given ID and assignment.
func (r *JoinRequest) toMember(id string, assignment []byte) *coordinatorv1.Member {
	return &coordinatorv1.Member{
		Id:          id,
		Instance:    r.InstanceID,
		ClientId:    r.ClientID,
		Host:        r.ClientHost,
		SessionMs:   r.SessionTimeoutMillis,
		RebalanceMs: min(RebalanceTimeoutMillisMax, max(0, cmp.Or(r.RebalanceTimeoutMillis, r.SessionTimeoutMillis))),
		Protocols:   r.Protocols,
		Assignment:  assignment,
	}
}

// rejoin handles a JoinGroup request from an existing member. If the member only missed the
// previous response, it gets that response again. Otherwise it joins the running rebalance or
// starts a new one.
func (g *classicGroup) rejoin(m *classicMember, r *JoinRequest) {
	leads := m.GetId() == g.leaderID
	if m.hasSameProtocols(r.Protocols) && (g.state == CompletingRebalance || g.state == Stable && !leads) {
		g.renewSession(m)
		r.Reply(g.joinResponse(m), nil)
		return
	}

	m.failPendingRequests(ErrRebalancing)
	next := r.toMember(m.GetId(), m.GetAssignment())
	next.Instance = m.GetInstance() // a static member stays static even if the request omits its instance ID
	m.Member = next
	m.joinGroupCallback = r.Reply
	g.rebalance()
}

// replaceStaticMember replaces static member m with a new member that has the same
// group.instance.id, as happens when the consumer restarts. A stable consumer group does not
// rebalance unless its selected protocol changes.
func (g *classicGroup) replaceStaticMember(m *classicMember, r *JoinRequest) {
	m.failPendingRequests(ErrFencedInstance)
	if g.leaderID == m.GetId() {
		g.leaderID = r.GeneratedMemberID
	}

	m.Member = r.toMember(r.GeneratedMemberID, m.GetAssignment())
	g.renewSession(m)
	if g.state != Stable || g.selectProtocol() != g.protocol {
		m.joinGroupCallback = r.Reply
		g.rebalance()
		return
	}

	m.joinGroupCallback = r.Reply
	seq := g.stateTransitionCount
	g.coordinator.proposeCommand(newStoreGenerationCommand(g.toGenerationProto()), func(err error) {
		switch {
		// Do not reply here. Either the member was removed, or a newer rebalance has started and
		// will respond to its JoinGroup.
		case m.removedFromGroup || g.stateTransitionCount != seq:
		case err != nil:
			g.rebalance()
		default:
			m.replyToJoinGroup(g.staticJoinResponse(m, r), nil)
		}
	})
}

// staticJoinResponse builds the join response for a static member that rejoined without a
// rebalance.
//
// If that member is the consumer group leader, it must not compute a new assignment, so the
// response sets SkipAssignment. Older clients do not support that flag. Their response omits the
// leader's ID instead, so that they do not act as the leader.
func (g *classicGroup) staticJoinResponse(m *classicMember, r *JoinRequest) JoinResponse {
	j := g.joinResponse(m)
	if j.LeaderID != j.MemberID {
		return j
	}

	j.SkipAssignment = r.SupportsSkipAssignment
	if !j.SkipAssignment {
		j.LeaderID = ""
		j.Members = nil
	}
	return j
}

// joinResponse builds m's join response for the current generation.
func (g *classicGroup) joinResponse(m *classicMember) JoinResponse {
	j := JoinResponse{
		Generation:   g.generation,
		ProtocolType: g.protocolType,
		Protocol:     g.protocol,
		LeaderID:     g.leaderID,
		MemberID:     m.GetId(),
	}
	if j.LeaderID != j.MemberID {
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
	votes := map[string]int{} // used only for lookups, so map order cannot affect the result
	for _, m := range g.members {
		i := slices.IndexFunc(m.GetProtocols(), func(p *coordinatorv1.Protocol) bool {
			return g.allMembersSupport(p.GetName())
		})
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
