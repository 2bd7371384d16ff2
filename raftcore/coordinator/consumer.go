package coordinator

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// serverAssignedMember is a member of a consumer group that uses server-side assignment (KIP-848).
type serverAssignedMember struct {
	// Consumer holds the member's metadata and its last stored assignment. Never modify the
	// message; replace it with a changed copy.
	*coordinatorv1.Consumer

	epoch                       int32        // increases whenever the member joins or its assignment changes
	assignedPartitions          partitionSet // the current assignment, exclusive to this member
	partitionsPendingRevocation partitionSet // partitions taken from the member that it may still be reading
	// assignmentEpochByPartition holds the member epoch in which the member received each of its
	// assigned and revoked partitions.
	assignmentEpochByPartition    assignmentEpochs
	targetAssignment              partitionSet // the assignment that the member is converging to
	addedAtMillis                 int64        // when the member joined, or this leader loaded it
	sessionDeadlineMillis         int64
	revocationDeadlineMillis      int64 // deadline for releasing the revoked partitions; 0 if there is none
	sessionTimer, revocationTimer *timer
	removedFromGroup              bool
	metadataBytes                 int // encoded size of the member's metadata
	// topicFilter limits the topics that the member's subscription pattern may match. Each
	// heartbeat supplies it. It is nil until the member's first heartbeat in this Raft term.
	topicFilter TopicFilter
	// withheldPartitions holds assigned partitions that the member has not been sent yet, because
	// an open transaction may still change their committed offsets. The field is not replicated.
	// Each heartbeat of the member sets it again.
	withheldPartitions []Partition
}

func newServerAssignedMember(stored *coordinatorv1.Consumer) *serverAssignedMember {
	m := &serverAssignedMember{
		Consumer:                    stored,
		epoch:                       stored.GetEpoch(),
		assignedPartitions:          partitionSetFromProto(stored.GetReads()),
		partitionsPendingRevocation: partitionSetFromProto(stored.GetRevoked()),
		targetAssignment:            partitionSetFromProto(stored.GetTarget()),
		assignmentEpochByPartition:  assignmentEpochs{},
	}

	m.assignmentEpochByPartition.loadFromProto(stored.GetReads())
	m.assignmentEpochByPartition.loadFromProto(stored.GetRevoked())
	return m
}

// toProto converts m to the protobuf message that is replicated through Raft.
func (m *serverAssignedMember) toProto() *coordinatorv1.Consumer {
	r := proto.CloneOf(m.Consumer)
	r.Epoch, r.Reads, r.Revoked, r.Target =
		m.epoch, m.assignmentEpochByPartition.toProto(m.assignedPartitions),
		m.assignmentEpochByPartition.toProto(m.partitionsPendingRevocation), m.targetAssignment.toProto()
	return r
}

// assignedAndRevokingPartitions returns the partitions that m may be reading: those assigned to it
// and those it has not released yet.
func (m *serverAssignedMember) assignedAndRevokingPartitions() partitionSet {
	return m.assignedPartitions.union(m.partitionsPendingRevocation)
}

func (g *serverAssignedGroup) addMember(m *serverAssignedMember) {
	g.members[m.GetId()] = m
	for _, p := range m.assignedAndRevokingPartitions() {
		g.partitionOwners[p] = m
	}

	m.addedAtMillis = g.coordinator.nowMillis
	m.metadataBytes = proto.Size(m.Consumer)
	g.memberMetadataBytes += m.metadataBytes
	g.coordinator.memberCount++
	g.renewSession(m)
	g.scheduleSessionExpiry(m)
	if len(m.partitionsPendingRevocation) > 0 {
		g.startRevocationTimer(m)
	}
}

// removeMember removes m from the group and frees its partitions. The member must have left or
// timed out.
func (g *serverAssignedGroup) removeMember(m *serverAssignedMember) {
	delete(g.members, m.GetId())
	for _, p := range m.assignedAndRevokingPartitions() {
		delete(g.partitionOwners, p)
	}
	g.memberMetadataBytes -= m.metadataBytes
	g.coordinator.memberCount--
	g.coordinator.cancel(m.sessionTimer, m.revocationTimer)
	m.removedFromGroup, g.assignmentsStale, g.dirtyMemberIDs[m.GetId()] = true, true, true
}

// renewSession restarts m's session timeout.
func (g *serverAssignedGroup) renewSession(m *serverAssignedMember) {
	m.sessionDeadlineMillis = g.coordinator.nowMillis +
		cmp.Or(m.GetClassic().GetSessionMs(), g.coordinator.limits.SessionMillis)
}

// scheduleSessionExpiry evicts m when its session expires.
func (g *serverAssignedGroup) scheduleSessionExpiry(m *serverAssignedMember) {
	m.sessionTimer = g.coordinator.scheduleAfter(m.sessionDeadlineMillis-g.coordinator.nowMillis, func() {
		switch {
		case m.removedFromGroup:
		case m.sessionDeadlineMillis > g.coordinator.nowMillis:
			g.scheduleSessionExpiry(m)
		default:
			g.evict(m)
		}
	})
}

// startRevocationTimer evicts m unless it releases its revoked partitions within its rebalance
// timeout.
func (g *serverAssignedGroup) startRevocationTimer(m *serverAssignedMember) {
	m.revocationDeadlineMillis = g.coordinator.nowMillis + m.GetRebalanceMs()
	g.coordinator.cancel(m.revocationTimer)
	m.revocationTimer = g.coordinator.scheduleAfter(m.GetRebalanceMs(), func() {
		if !m.removedFromGroup && m.revocationDeadlineMillis > 0 &&
			m.revocationDeadlineMillis <= g.coordinator.nowMillis {
			g.evict(m)
		}
	})
}

// evict queues the removal of a member that has timed out.
func (g *serverAssignedGroup) evict(m *serverAssignedMember) { g.enqueue(evictionRequest{m}) }

// evictionRequest is the internal serverAssignedGroupRequest that removes a timed-out member.
type evictionRequest struct{ member *serverAssignedMember }

// Refuse does nothing, because no client waits for an eviction. If the Raft write of the eviction
// fails, the member is restored with a new session timer, which retries the eviction.
func (d evictionRequest) Refuse(error) {}

func (d evictionRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	if !d.member.removedFromGroup {
		g.removeMember(d.member)
	}
	return nil, nil
}

func (d evictionRequest) prepareReply(*serverAssignedGroup, *serverAssignedMember) func() {
	return func() {}
}

func (g *serverAssignedGroup) memberByInstanceID(name string) *serverAssignedMember {
	for _, m := range g.members { // at most one member matches, so order does not matter
		if name != "" && m.GetInstance() == name {
			return m
		}
	}
	return nil
}

// findMember returns the member that sent a request. It returns ErrFencedInstance if the request's
// group.instance.id belongs to another member.
func (g *serverAssignedGroup) findMember(id, instance string) (*serverAssignedMember, error) {
	m := g.members[id]
	if instance != "" {
		m = g.memberByInstanceID(instance)
		if m != nil && m.GetId() != id {
			return nil, ErrFencedInstance
		}
	}

	if m == nil {
		return nil, ErrUnknownMember
	}
	return m, nil
}

// reconcileAssignment moves m's assignment toward its target assignment. It revokes the partitions
// outside the target, and assigns the target partitions that no other member holds. released lists
// the partitions that m has stopped reading.
func (g *serverAssignedGroup) reconcileAssignment(m *serverAssignedMember, released partitionSet) {
	if m.epoch > 0 && len(released)+len(m.partitionsPendingRevocation) == 0 &&
		slices.Equal(m.assignedPartitions, m.targetAssignment) {
		m.revocationDeadlineMillis = 0
		return
	}

	for _, p := range released {
		delete(g.partitionOwners, p)
		delete(m.assignmentEpochByPartition, p)
	}

	left := m.partitionsPendingRevocation.without(released)
	kept := m.assignedPartitions.without(released)
	reads := m.targetAssignment.filter(func(p Partition) bool { return g.partitionOwners[p] == nil || kept.has(p) })
	revoked := left.union(kept.without(reads))
	fresh := reads.without(kept)
	if m.epoch == 0 {
		fresh = reads
	}
	if m.epoch == 0 || len(fresh) > 0 || !slices.Equal(reads, m.assignedPartitions) {
		g.bumpMemberEpoch(m, fresh)
	}
	if !slices.Equal(revoked, m.partitionsPendingRevocation) {
		g.dirtyMemberIDs[m.GetId()] = true
		g.startRevocationTimer(m)
	}
	if len(revoked) == 0 {
		m.revocationDeadlineMillis = 0
	}

	m.assignedPartitions = reads
	m.partitionsPendingRevocation = revoked
	for _, p := range m.assignedAndRevokingPartitions() {
		g.partitionOwners[p] = m
	}
}

// bumpMemberEpoch gives m a new member epoch, and records that the newlyAssigned partitions were
// assigned in that epoch.
func (g *serverAssignedGroup) bumpMemberEpoch(m *serverAssignedMember, newlyAssigned partitionSet) {
	m.epoch = max(m.epoch+1, g.epoch)
	g.epoch = m.epoch
	g.dirtyMemberIDs[m.GetId()] = true
	m.assignmentEpochByPartition.set(newlyAssigned, m.epoch)
}
