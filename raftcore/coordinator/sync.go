package coordinator

import (
	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *SyncRequest) serveOnCoordinator(c *Coordinator) {
	if b := c.serverAssignedGroups[r.Group]; b != nil {
		b.enqueue(r)
		return
	}

	g, m, err := c.findMemberInGeneration(r.Group, r.Generation, r.MemberID, r.InstanceID)
	switch {
	case err != nil:
	case r.ProtocolType != "" && r.ProtocolType != g.protocolType || r.Protocol != "" && r.Protocol != g.protocol:
		err = ErrInconsistentProtocol
	case g.state == PreparingRebalance:
		err = ErrRebalancing
	case g.state == Stable:
		g.renewSession(m)
		r.Reply(g.syncGroupResponse(m), nil)
		return
	}

	if err != nil {
		r.Refuse(err)
		return
	}

	m.replyToSyncGroup(SyncResponse{}, ErrRebalancing) // a retry supersedes the member's earlier SyncGroup
	m.syncGroupCallback = r.Reply
	m.awaitingSyncGroup = false
	if m.GetId() == g.leaderID && !g.assignmentWriteInFlight {
		g.storeAssignment(r.Assignments)
	}
}

func (g *classicGroup) syncGroupResponse(m *classicMember) SyncResponse {
	return SyncResponse{g.protocolType, g.protocol, m.GetAssignment()}
}

// storeAssignment replicates the assignment that the consumer group leader computed. Members
// receive it only after it is committed, so that it survives a change of Raft leader.
func (g *classicGroup) storeAssignment(assignmentByMember map[string][]byte) {
	next := g.toGenerationProto()
	for i, m := range g.members {
		next.Members[i] = proto.CloneOf(m.Member)
		next.Members[i].Assignment = assignmentByMember[m.GetId()]
	}

	if proto.Size(next) > g.coordinator.limits.GenerationBytes {
		g.failPendingSyncGroups(ErrLimitReached)
		return
	}

	g.assignmentWriteInFlight = true
	seq := g.stateTransitionCount
	g.coordinator.proposeCommand(newStoreGenerationCommand(next), func(err error) {
		switch {
		// A newer rebalance has started and has failed the waiting SyncGroup requests, so there is
		// nothing to do.
		case g.stateTransitionCount != seq:
		case err != nil:
			g.failPendingSyncGroups(ErrWriteNotConfirmed)
			g.rebalance()
		default:
			g.completeSyncGroup(next.GetMembers())
		}
	})
}

// completeSyncGroup makes the group stable and replies to all pending SyncGroup requests.
func (g *classicGroup) completeSyncGroup(members []*coordinatorv1.Member) {
	g.transitionTo(Stable)
	for i, m := range g.members {
		m.Member = members[i]
		g.renewSession(m)
		m.replyToSyncGroup(g.syncGroupResponse(m), nil)
	}
}

func (g *classicGroup) failPendingSyncGroups(err error) {
	for _, m := range g.members {
		m.replyToSyncGroup(SyncResponse{}, err)
	}
}
