package coordinator

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// A consumer group can have both classic and KIP-848 members while it migrates between the two
// protocols. The coordinator then assigns all partitions, and emulates the classic protocol for
// each classic member:
//
//   - The member receives its assignment as if a consumer group leader had computed it.
//   - Its member epoch serves as its generation number.
//   - When its assignment must change, a heartbeat response asks it to rejoin.

// convertToServerAssigned converts a classic group to server-side assignment. The members keep
// their current partitions.
func (c *Coordinator) convertToServerAssigned(g *classicGroup) (*serverAssignedGroup, error) {
	b := &serverAssignedGroup{coordinator: c, id: g.id}
	b.restoreFromStoredState(nil)
	b.epoch = max(b.epoch, g.generation)
	var all []*serverAssignedMember

	for _, m := range g.members {
		subscription, err := parseSubscription(m.GetProtocols())
		reads, readable := c.parseAssignment(m.Member)
		if err != nil || !readable || g.protocolType != consumerProtocolType || g.needsOwnAssignor(m.Member) {
			return nil, ErrCannotConvertGroup
		}

		next := newServerAssignedMember(&coordinatorv1.Consumer{
			Id:          m.GetId(),
			Instance:    m.GetInstance(),
			ClientId:    m.GetClientId(),
			Host:        m.GetHost(),
			RebalanceMs: m.GetRebalanceMs(),
			Topics:      subscription.Topics,
			Classic:     &coordinatorv1.Classic{SessionMs: m.GetSessionMs(), Protocols: m.GetProtocols()},
		})

		next.epoch = cmp.Or(m.GetGeneration(), g.generation)
		next.assignedPartitions = reads
		next.targetAssignment = reads
		next.assignmentEpochByPartition.set(reads, next.epoch)
		all = append(all, next)
	}

	held := map[Partition]bool{}
	for _, m := range all {
		for _, p := range m.assignedPartitions {
			if held[p] {
				// The consumer group leader assigned p to several members, which KIP-848 does not
				// allow.
				return nil, ErrCannotConvertGroup
			}
			held[p] = true
		}
	}

	g.transitionTo(Dead)
	for _, m := range slices.Clone(g.members) {
		m.failPendingRequests(ErrRebalancing)
		m.removedFromGroup = true
	}

	c.memberCount -= len(g.members)
	delete(c.classicGroups, g.id)
	c.serverAssignedGroups[g.id] = b
	for _, m := range all {
		b.addMember(m)
		b.dirtyMemberIDs[m.GetId()] = true
	}
	return b, nil
}

// needsOwnAssignor reports whether a member depends on user data in its assignment, which the
// coordinator cannot compute. The sticky assignors only echo the member's own data there.
func (g *classicGroup) needsOwnAssignor(m *coordinatorv1.Member) bool {
	isSticky := g.protocol == "sticky" || g.protocol == "cooperative-sticky"
	return isKafkaStreams(m.GetProtocols()) || !isSticky && consumerprotocol.HasUserData(m.GetAssignment())
}

// isKafkaStreams recognizes a Kafka Streams member even before it has an assignment.
func isKafkaStreams(protocols []*coordinatorv1.Protocol) bool {
	return len(protocols) == 1 && protocols[0].GetName() == "stream"
}

// classicMetadataBytesMax limits the size of a classic member's subscription or assignment that the
// coordinator will parse. The limit bounds memory use, because the decoded form is many times
// larger.
const classicMetadataBytesMax = 256 << 10

// parseSubscription parses a classic member's topic subscription. Every assignment protocol of a
// member lists the same topics, so it reads only the first.
func parseSubscription(protocols []*coordinatorv1.Protocol) (consumerprotocol.Subscription, error) {
	if len(protocols) == 0 || len(protocols[0].GetMetadata()) > classicMetadataBytesMax {
		return consumerprotocol.Subscription{}, ErrInconsistentProtocol
	}
	return consumerprotocol.ParseSubscription(protocols[0].GetMetadata())
}

// ownedPartitions returns the partitions that a joining classic member still reads. It takes them
// from the first assignment protocol that lists any. franz-go lists none under an eager protocol
// such as "range", even while it keeps reading under a cooperative one.
func (c *Coordinator) ownedPartitions(protocols []*coordinatorv1.Protocol) partitionSet {
	for i := range protocols {
		// As in Kafka, only the first protocol's metadata has to be valid.
		subscription, err := parseSubscription(protocols[i:])
		if err == nil && len(subscription.Owned) > 0 {
			return c.resolveTopicNamesToIDs(subscription.Owned)
		}
	}
	return nil
}

func (c *Coordinator) parseAssignment(m *coordinatorv1.Member) (partitionSet, bool) {
	if len(m.GetAssignment()) > classicMetadataBytesMax {
		return nil, false
	}
	all, err := consumerprotocol.ParseAssignment(m.GetAssignment())
	return c.resolveTopicNamesToIDs(all), err == nil
}

// resolveTopicNamesToIDs converts partitions given by topic name to partitions by topic ID. It
// skips unknown topics.
func (c *Coordinator) resolveTopicNamesToIDs(all []consumerprotocol.Partitions) partitionSet {
	var found []Partition
	for _, of := range all {
		if t, ok := c.currentTopics().ByName(of.Topic); ok {
			for _, p := range of.Partitions {
				found = append(found, Partition{t.ID, p})
			}
		}
	}
	return newPartitionSet(found)
}

// encodeAssignment encodes partitions as a classic protocol assignment, with topic names.
func (c *Coordinator) encodeAssignment(partitions partitionSet) []byte {
	var all []consumerprotocol.Partitions
	for _, of := range partitions.toProto() {
		if t, ok := c.currentTopics().ByID(of.GetTopicId()); ok {
			all = append(all, consumerprotocol.Partitions{Topic: t.Name, Partitions: of.GetPartitions()})
		}
	}
	return consumerprotocol.AppendAssignment(nil, all)
}

// maybeConvertToClassicGroup converts g back to a classic group if all its members use the classic
// protocol.
func (g *serverAssignedGroup) maybeConvertToClassicGroup() {
	for _, m := range g.members { // checks all members, so order does not matter
		if m.GetClassic() == nil {
			return
		}
	}

	next := &coordinatorv1.Generation{
		Group:        g.id,
		Number:       g.epoch,
		ProtocolType: consumerProtocolType,
		Provisional:  true,
	}

	ids := slices.Sorted(maps.Keys(g.members))
	for _, id := range ids {
		m := g.members[id]
		next.Members = append(next.Members, &coordinatorv1.Member{
			Id:          id,
			Instance:    m.GetInstance(),
			ClientId:    m.GetClientId(),
			Host:        m.GetHost(),
			SessionMs:   m.GetClassic().GetSessionMs(),
			RebalanceMs: m.GetRebalanceMs(),
			Protocols:   m.GetClassic().GetProtocols(),
			Assignment:  g.coordinator.encodeAssignment(m.assignedAndRevokingPartitions()),
			Generation:  m.epoch,
		})
	}

	next.Leader = ids[0]
	g.propose(&coordinatorv1.Consumers{
		Generation: next,
		Follows:    g.coordinator.stateMachine.membershipRevision(g.id),
		Gone:       ids,
	}, func(err error) {
		// A failure needs no handling, because the next client request retries the conversion to a
		// classic group.
		if err == nil && g.isStillActive() {
			g.discardMembers()
			g.reloadAsClassicGroup()
		}
	})
}

// reloadAsClassicGroup replaces g with a classic group that is loaded from the StateMachine. The
// new group serves the requests in g's queue.
func (g *serverAssignedGroup) reloadAsClassicGroup() {
	waiting := g.queuedRequests
	g.queuedRequests = nil
	delete(g.coordinator.serverAssignedGroups, g.id)
	g.coordinator.loadClassicGroup(g.id)

	for _, r := range waiting {
		if r, ok := r.(Request); ok {
			g.coordinator.Serve(r)
		}
	}
}

func (r *JoinRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	subscription, err := parseSubscription(r.Protocols)
	if err != nil || r.ProtocolType != consumerProtocolType || !g.hasCommonProtocol(r) || isKafkaStreams(r.Protocols) {
		return nil, ErrInconsistentProtocol
	}

	id := cmp.Or(r.MemberID, r.GeneratedMemberID)
	before := g.memberByInstanceID(r.InstanceID)
	m := g.members[id]
	if before != nil && before != m && r.MemberID != "" {
		return nil, ErrFencedInstance
	}

	isNew := m == nil
	if isNew {
		if err := g.checkMemberLimits(id, r.User, subscription.Topics); err != nil {
			return nil, err
		}
		m = newServerAssignedMember(&coordinatorv1.Consumer{Id: id})
	}

	next := proto.CloneOf(m.Consumer)
	next.Instance, next.ClientId, next.Host, next.RebalanceMs =
		r.InstanceID, r.ClientID, r.ClientHost, r.toMember("", nil).GetRebalanceMs()
	next.Topics = subscription.Topics
	next.Classic = &coordinatorv1.Classic{SessionMs: r.SessionTimeoutMillis, Protocols: r.Protocols}
	next.Pattern = "" // the classic protocol subscribes only by name
	if err := g.setMemberMetadata(m, next); err != nil {
		return nil, err
	}

	if isNew {
		if before != nil { // a static member has restarted
			m.assignedPartitions = before.assignedAndRevokingPartitions()
			m.targetAssignment = before.targetAssignment
			g.removeMember(before)
		}
		g.addMember(m)
		g.assignmentsStale = true
	}

	g.renewSession(m)
	return m, nil
}

// hasCommonProtocol reports whether the joining classic member shares an assignment strategy (such
// as "range") with all other classic members. The coordinator assigns the partitions for now, but
// the members will need a common strategy once the last KIP-848 member leaves.
func (g *serverAssignedGroup) hasCommonProtocol(r *JoinRequest) bool {
	return slices.ContainsFunc(r.Protocols, func(p *coordinatorv1.Protocol) bool {
		for id, m := range g.members { // checks all members, so order does not matter
			same := func(o *coordinatorv1.Protocol) bool { return o.GetName() == p.GetName() }
			if m.GetClassic() != nil && id != r.MemberID && !slices.ContainsFunc(m.GetClassic().GetProtocols(), same) {
				return false
			}
		}
		return true
	})
}

// prepareReply builds the JoinGroup response for a classic member of a KIP-848 consumer group. It
// treats each partition that the request does not list as owned as given up by the member. A
// classic member stops reading such partitions before it sends JoinGroup.
func (r *JoinRequest) prepareReply(g *serverAssignedGroup, m *serverAssignedMember) func() {
	g.reconcileAssignment(m, m.assignedAndRevokingPartitions().without(g.coordinator.ownedPartitions(r.Protocols)))
	j := JoinResponse{
		Generation:   m.epoch,
		ProtocolType: consumerProtocolType,
		Protocol:     r.Protocols[0].GetName(),
		MemberID:     m.GetId(),
	}
	return func() { r.Reply(j, nil) }
}

// findMemberInGeneration returns the classic member that sent a request, after checking its
// generation.
func (g *serverAssignedGroup) findMemberInGeneration(
	generation int32, id, instance string,
) (*serverAssignedMember, error) {
	m, err := g.findMember(id, instance)
	switch {
	case err != nil:
		return nil, err
	case m.GetClassic() == nil:
		return nil, ErrUnknownMember
	case generation != m.epoch:
		return nil, ErrOldGeneration
	}

	g.renewSession(m)
	return m, nil
}

func (r *SyncRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	return g.findMemberInGeneration(r.Generation, r.MemberID, r.InstanceID)
}

func (r *SyncRequest) prepareReply(g *serverAssignedGroup, m *serverAssignedMember) func() {
	s := SyncResponse{
		consumerProtocolType,
		cmp.Or(r.Protocol, m.GetClassic().GetProtocols()[0].GetName()),
		g.coordinator.encodeAssignment(m.assignedPartitions),
	}
	return func() { r.Reply(s, nil) }
}

func (r *HeartbeatRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	return g.findMemberInGeneration(r.Generation, r.MemberID, r.InstanceID)
}

func (r *HeartbeatRequest) prepareReply(g *serverAssignedGroup, m *serverAssignedMember) func() {
	free := func(p Partition) bool { return g.partitionOwners[p] == nil }
	// The member must release any partitions outside its target assignment.
	mustRelease := len(m.assignedAndRevokingPartitions().without(m.targetAssignment)) > 0
	if mustRelease && m.revocationDeadlineMillis == 0 {
		g.startRevocationTimer(m)
	}

	var err error
	if mustRelease || len(m.partitionsPendingRevocation) > 0 || len(m.targetAssignment.filter(free)) > 0 {
		err = ErrRebalancing
	}
	return func() { r.Reply(err) }
}

func (r *LeaveRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	r.perMemberErrors = make([]error, len(r.Members))
	for i, identity := range r.Members {
		m := g.memberByInstanceID(identity.InstanceID)
		if m == nil || identity.MemberID != "" {
			m, r.perMemberErrors[i] = g.findMember(identity.MemberID, identity.InstanceID)
		}
		if r.perMemberErrors[i] == nil {
			g.removeMember(m)
		}
	}
	return nil, nil
}

func (r *LeaveRequest) prepareReply(*serverAssignedGroup, *serverAssignedMember) func() {
	return func() { r.Reply(r.perMemberErrors, nil) }
}
