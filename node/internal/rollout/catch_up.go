package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

var (
	errCheckInProgress       = errors.New("another request is checking whether this node's replicas have caught up")
	errMetadataLeaderUnknown = errors.New("cannot check whether this node's replicas have caught up: the metadata leader did not respond")
)

// CatchUpTracker tracks whether all voter replicas on a node have caught up with their leaders
// since the node started. A replica that has caught up once counts as caught up from then on, even
// if it lags again. Otherwise a burst of writes or an election could fail the readiness probes of
// all nodes at the same time, and remove them from a load balancer. The zero value is ready to use.
type CatchUpTracker struct {
	isComplete atomic.Bool

	mu       sync.Mutex // held during a check
	caughtUp map[raftcore.GroupID]bool
	// targetIndexes holds, for each Raft group, the log index that the local replica must apply. It
	// is the leader's last index at the first check that reached the leader. The leader's own list
	// of lagging followers is not precise enough, because it tolerates a lag of many entries.
	targetIndexes map[raftcore.GroupID]uint64
}

// Check returns nil if the node has caught up, and otherwise the reason. Only one check queries the
// cluster at a time, so frequent probes cannot overload it.
func (u *CatchUpTracker) Check(ctx context.Context, c *ClusterView) error {
	if u.isComplete.Load() {
		return nil
	}
	if !u.mu.TryLock() {
		return errCheckInProgress
	}
	defer u.mu.Unlock()
	if u.caughtUp == nil {
		u.caughtUp, u.targetIndexes = map[raftcore.GroupID]bool{}, map[raftcore.GroupID]uint64{}
	}
	pending := slices.DeleteFunc(slices.Clone(c.LocalRaftGroups), func(g raftcore.GroupID) bool { return u.caughtUp[g] })
	s := c.queryStatuses(ctx, append([]raftcore.GroupID{raftcore.MetadataGroup}, pending...))
	// Require a response from the metadata leader. This node may have just started and not reached
	// its peers yet, so it cannot determine alone which nodes are down. The metadata leader's
	// response lists the nodes that are up.
	if s.leaders[raftcore.MetadataGroup] == nil || !s.respondingNodes[c.SelfID] {
		return errMetadataLeaderUnknown
	}
	pending = slices.DeleteFunc(pending, func(g raftcore.GroupID) bool { return !u.mustWaitFor(s, g, c.SelfID) })
	if len(pending) > 0 {
		return fmt.Errorf("%d of this node's %d replicas have not caught up since it started, for example in Raft group %d", len(pending), len(c.LocalRaftGroups), pending[0])
	}
	u.isComplete.Store(true)
	u.caughtUp, u.targetIndexes = nil, nil
	return nil
}

// mustWaitFor reports whether the local replica of Raft group g still has to catch up. self is the
// local node's ID.
func (u *CatchUpTracker) mustWaitFor(s *statusResponses, g raftcore.GroupID, self raftcore.NodeID) bool {
	leader, local := s.leaders[g], s.runningReplicas[replicaKey{g, self}]
	if leader == nil {
		return slices.Contains(local.GetVoters(), uint64(self)) && s.canElectLeader(g, local.GetVoters())
	}
	// Do not wait for a learner or a removed replica, because no quorum depends on it. The
	// exception is a joint configuration: the leader's status then omits the outgoing voters, so an
	// unlisted replica may still be a voter.
	if !slices.Contains(leader.GetVoters(), uint64(self)) {
		return leader.GetJoint() && !slices.Contains(leader.GetLearners(), uint64(self))
	}
	if _, ok := u.targetIndexes[g]; !ok {
		u.targetIndexes[g] = leader.GetLastIndex()
	}
	// Cap the target at the leader's last index, because a new leader may have discarded the
	// entries up to the target.
	u.caughtUp[g] = s.isInSync(g, self) && local.GetApplied() >= min(u.targetIndexes[g], leader.GetLastIndex())
	return !u.caughtUp[g]
}

// canElectLeader reports whether enough voters of Raft group g may be running to form a quorum.
func (s *statusResponses) canElectLeader(g raftcore.GroupID, voters []uint64) bool {
	count := 0
	for _, v := range voters {
		if n := raftcore.NodeID(v); s.runningReplicas[replicaKey{g, n}] != nil || !s.respondingNodes[n] && s.recentlySeenNodes[n] {
			count++
		}
	}
	return count >= quorumSize(voters)
}
