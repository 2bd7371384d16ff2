package coordinator

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// rebalanceTimeoutMillisDefault applies to a member that does not specify a rebalance timeout.
const rebalanceTimeoutMillisDefault = 5 * 60_000

func (r *ConsumerHeartbeatRequest) serveOnCoordinator(c *Coordinator) {
	g := c.serverAssignedGroups[r.Group]
	switch {
	case !isValidGroupID(r.Group):
		r.Refuse(ErrInvalidGroupID)
	case r.Assignor != "" && assignorIndex(r.Assignor) < 0:
		r.Refuse(ErrUnsupportedAssignor)
	case g != nil:
		g.enqueue(r)
	case r.MemberEpoch != MemberEpochJoin:
		r.Refuse(ErrUnknownMember)
	case len(c.classicGroups)+len(c.serverAssignedGroups) >= c.limits.Groups:
		r.Refuse(ErrLimitReached)
	case c.classicGroups[r.Group] != nil:
		g, err := c.convertToServerAssigned(c.classicGroups[r.Group])
		if err != nil {
			r.Refuse(err)
			return
		}
		g.enqueue(r)
	default:
		c.loadServerAssignedGroup(r.Group).enqueue(r)
	}
}

func (r *ConsumerHeartbeatRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	r.MemberID = cmp.Or(r.MemberID, r.GeneratedMemberID)
	if r.MemberEpoch == MemberEpochJoin {
		return g.handleJoin(r)
	}

	m, err := g.findMember(r.MemberID, r.InstanceID)
	switch {
	case err != nil:
		return nil, err
	case r.MemberEpoch == MemberEpochStaticLeave && m.GetInstance() != "":
		g.handleStaticMemberLeave(m)
		return nil, nil
	case r.MemberEpoch < 0:
		g.removeMember(m)
		return nil, nil
	case m.GetAway() || r.MemberEpoch > m.epoch ||
		len(newPartitionSet(r.OwnedPartitions).without(m.assignedAndRevokingPartitions())) > 0:
		return nil, ErrFencedEpoch
	}

	// A member that seeks to its own offsets never fetches any. After its rebalance timeout, it can no
	// longer be processing records from before the reset.
	if g.coordinator.nowMillis-m.addedAtMillis > m.GetRebalanceMs() {
		g.clearStalePositions(m)
	}

	g.renewSession(m)
	return m, g.updateFromHeartbeat(m, r)
}

// handleStaticMemberLeave handles the temporary leave of a static member. The partitions of its
// target assignment stay reserved for the next member with the same group.instance.id.
func (g *serverAssignedGroup) handleStaticMemberLeave(m *serverAssignedMember) {
	for _, p := range m.assignedAndRevokingPartitions().without(m.targetAssignment) {
		delete(g.partitionOwners, p)
	}
	m.Consumer, m.assignedPartitions, m.partitionsPendingRevocation =
		proto.CloneOf(m.Consumer), m.assignedAndRevokingPartitions().intersect(m.targetAssignment), nil
	m.Consumer.Away, m.revocationDeadlineMillis, g.dirtyMemberIDs[m.GetId()] = true, 0, true
}

// handleJoin handles a heartbeat with which a member joins (member epoch MemberEpochJoin).
//
// An existing member may join again, if it missed the response to its first join or has given up
// all its partitions. It gets its assignment again, with a new member epoch. The new epoch makes
// the coordinator reject the member's earlier offset commits, which may still be in flight.
func (g *serverAssignedGroup) handleJoin(r *ConsumerHeartbeatRequest) (*serverAssignedMember, error) {
	before := g.memberByInstanceID(r.InstanceID)
	m := g.members[r.MemberID]
	switch {
	case before != nil && !before.GetAway() && before.GetClassic() == nil && before != m:
		return nil, ErrInstanceInUse
	case m != nil && !m.GetAway():
		g.renewSession(m)
		if m.epoch > 0 {
			g.bumpMemberEpoch(m, m.assignedPartitions)
		}
		return m, g.updateFromHeartbeat(m, r)
	case m != nil:
		before = m
	}

	if err := g.checkMemberLimits(r.MemberID, r.User, r.SubscribedTopics); err != nil {
		return nil, err
	}

	next := newServerAssignedMember(&coordinatorv1.Consumer{
		Id:                r.MemberID,
		Instance:          r.InstanceID,
		RebalanceMs:       rebalanceTimeoutMillisDefault,
		HasStalePositions: slices.Contains(g.coordinator.stateMachine.fenceOf(g.id).GetMemberIds(), r.MemberID),
	})

	if err := g.updateFromHeartbeat(next, r); err != nil {
		return nil, err
	}

	// The new member replaces a static member with the same group.instance.id, and inherits its
	// partitions.
	if before != nil {
		next.assignedPartitions = before.assignedPartitions
		next.targetAssignment = before.targetAssignment
		g.epoch = max(g.epoch, before.epoch+1)
		g.removeMember(before)
	}

	g.addMember(next)
	g.assignmentsStale = true
	g.dirtyMemberIDs[r.MemberID] = true
	return next, nil
}

// memberIDBytesMax limits the length of client-generated member IDs, which become part of a storage
// key.
const memberIDBytesMax = 1 << 16

func (g *serverAssignedGroup) checkMemberLimits(id, user string, topics []string) error {
	switch {
	case len(id) > memberIDBytesMax:
		return ErrUnknownMember
	case g.coordinator.memberCount >= g.coordinator.limits.Members:
		return ErrLimitReached
	}
	return g.coordinator.admitMember(newMember{
		group: g.id, user: user, bytes: memberBytes + int64(len(id)) + topicNameBytes(topics),
		commitsOffsets: true, topics: topics,
	})
}

// updateFromHeartbeat copies the metadata and subscription in a heartbeat to the member.
func (g *serverAssignedGroup) updateFromHeartbeat(m *serverAssignedMember, r *ConsumerHeartbeatRequest) error {
	next := proto.CloneOf(m.Consumer)
	next.Rack = cmp.Or(r.Rack, next.Rack)
	next.Assignor = cmp.Or(r.Assignor, next.Assignor)
	next.ClientId = cmp.Or(r.ClientID, next.ClientId)
	next.Host = cmp.Or(r.ClientHost, next.Host)
	if r.RebalanceTimeoutMillis > 0 {
		next.RebalanceMs = min(RebalanceTimeoutMillisMax, r.RebalanceTimeoutMillis)
	}
	if r.SubscribedTopics != nil {
		next.Topics = r.SubscribedTopics
	}

	if r.TopicPattern != nil && *r.TopicPattern != next.Pattern {
		if _, err := CompilePattern(*r.TopicPattern); err != nil {
			return err
		}
		next.Pattern = *r.TopicPattern
	}

	if filter := cmp.Or(r.TopicFilter, TopicFilter(allowAllTopics{})); filter != m.topicFilter {
		g.assignmentsStale = g.assignmentsStale || g.filterChangesSubscription(m, filter)
		m.topicFilter = filter
	}

	next.Classic = nil
	return g.setMemberMetadata(m, next)
}

// setMemberMetadata replaces the metadata of m, which need not be in the group yet. It returns
// ErrLimitReached if the metadata of all members would exceed half of Limits.GenerationBytes. The
// other half is reserved for assignments.
func (g *serverAssignedGroup) setMemberMetadata(m *serverAssignedMember, next *coordinatorv1.Consumer) error {
	if proto.Equal(next, m.Consumer) {
		return nil
	}

	size := proto.Size(next)
	if g.memberMetadataBytes-m.metadataBytes+size > g.coordinator.limits.GenerationBytes/2 {
		return ErrLimitReached
	}
	if g.members[m.GetId()] == m {
		g.memberMetadataBytes += size - m.metadataBytes
		m.metadataBytes = size
	}

	g.assignmentsStale = g.assignmentsStale || !slices.Equal(next.Topics, m.GetTopics()) ||
		next.Pattern != m.GetPattern() || next.Assignor != m.GetAssignor()
	m.Consumer, g.dirtyMemberIDs[m.GetId()] = next, true
	return nil
}

func (r *ConsumerHeartbeatRequest) prepareReply(g *serverAssignedGroup, m *serverAssignedMember) func() {
	if r.MemberEpoch < 0 {
		return func() { r.Reply(ConsumerHeartbeatResponse{MemberID: r.MemberID, MemberEpoch: r.MemberEpoch}, nil) }
	}

	before := m.epoch
	// Reconcile only if the heartbeat has the current epoch. A member with an older epoch missed
	// the last response, and just gets its assignment again.
	if r.MemberEpoch == m.epoch {
		g.reconcileAssignment(m, r.releasedPartitions(m))
	}

	a := ConsumerHeartbeatResponse{
		MemberID:                m.GetId(),
		MemberEpoch:             m.epoch,
		HeartbeatIntervalMillis: g.heartbeatIntervalMillis(m),
	}

	fullRequest := r.RebalanceTimeoutMillis > 0 && r.OwnedPartitions != nil &&
		(r.SubscribedTopics != nil || r.TopicPattern != nil)
	if fullRequest || r.MemberEpoch != m.epoch || before != m.epoch {
		a.Assignment = append([]Partition{}, m.assignedPartitions...)
	}
	return func() { r.Reply(a, nil) }
}

// releasedPartitions returns the revoked partitions of m that the heartbeat no longer lists as
// owned.
func (r *ConsumerHeartbeatRequest) releasedPartitions(m *serverAssignedMember) partitionSet {
	if r.OwnedPartitions == nil {
		return nil
	}
	return m.partitionsPendingRevocation.without(newPartitionSet(r.OwnedPartitions))
}

// heartbeatIntervalMillis returns the time until m's next heartbeat. The interval is one
// millisecond per member of the coordinator, within fixed limits, so that the total heartbeat rate
// stays about constant. It is shorter while m has not reached its target assignment.
func (g *serverAssignedGroup) heartbeatIntervalMillis(m *serverAssignedMember) int64 {
	millis := min(max(heartbeatMillisMin, int64(g.coordinator.memberCount)), heartbeatMillisMax)
	if !slices.Equal(m.assignedPartitions, m.targetAssignment) || len(m.partitionsPendingRevocation) > 0 {
		return millis / 5
	}
	return millis
}
