package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/insync"
)

var (
	errCheckInProgress       = errors.New("another request is checking whether this node's replicas have caught up")
	errMetadataLeaderUnknown = errors.New(
		"cannot check whether this node's replicas have caught up: the metadata leader did not respond")
)

// CatchUpTracker tracks whether all voter replicas on a node have caught up with their leaders
// since the node started. The zero value is ready to use.
//
// The result feeds the node's readiness probe. A replica that has caught up once counts as caught
// up from then on, even if it lags again. Otherwise a burst of writes or an election could make all
// nodes unready at the same time, and a load balancer would remove them all.
type CatchUpTracker struct {
	allReplicasCaughtUp atomic.Bool

	mu       sync.Mutex // held while Check queries the cluster
	caughtUp map[raftcore.GroupID]bool
	// targetIndexes holds, for each Raft group, the log index that the local replica must apply to
	// count as caught up. It is the last index of the leader's log, as of the leader's first
	// response. The leader also reports which followers lag, but that list alone is too coarse: a
	// follower can be many entries behind before it is listed.
	targetIndexes map[raftcore.GroupID]uint64
}

// Check returns nil if the node has caught up, and otherwise the reason. Only one check queries the
// cluster at a time, so frequent probes cannot overload it. Only that check calls buildView, which
// lists every Raft group.
func (u *CatchUpTracker) Check(ctx context.Context, buildView func() *ClusterView) error {
	if u.allReplicasCaughtUp.Load() {
		return nil
	}
	if !u.mu.TryLock() {
		return errCheckInProgress
	}
	defer u.mu.Unlock()

	if u.caughtUp == nil {
		u.caughtUp = map[raftcore.GroupID]bool{}
		u.targetIndexes = map[raftcore.GroupID]uint64{}
	}

	c := buildView()
	pending := slices.DeleteFunc(slices.Clone(c.LocalRaftGroups), func(g raftcore.GroupID) bool {
		return u.caughtUp[g]
	})
	s := c.queryStatuses(ctx, append([]raftcore.GroupID{raftcore.MetadataGroup}, pending...))
	// The check needs to know which nodes are down. A node that has just started may not have
	// reached its peers yet, so its own view is unreliable. Require a response from the leader of
	// the metadata Raft group, which lists the nodes that are up.
	if s.leaders[raftcore.MetadataGroup] == nil || !s.respondingNodes[c.SelfID] {
		return errMetadataLeaderUnknown
	}

	pending = slices.DeleteFunc(pending, func(g raftcore.GroupID) bool { return !u.isStillCatchingUp(s, g, c.SelfID) })
	if len(pending) > 0 {
		return fmt.Errorf(
			"%d of this node's %d replicas have not caught up since it started, for example in Raft group %d",
			len(pending), len(c.LocalRaftGroups), pending[0])
	}

	u.allReplicasCaughtUp.Store(true)
	u.caughtUp = nil
	u.targetIndexes = nil
	return nil
}

// isStillCatchingUp reports whether the local replica of Raft group g still has to catch up. self
// is the local node's ID.
func (u *CatchUpTracker) isStillCatchingUp(s *statusResponses, g raftcore.GroupID, self raftcore.NodeID) bool {
	leader := s.leaders[g]
	local := s.runningReplicas[replicaKey{g, self}]
	if leader == nil {
		return slices.Contains(local.GetVoters(), uint64(self)) && s.canElectLeader(g, local.GetVoters())
	}

	// If the leader does not list the local replica as a voter, it is a learner or has been
	// removed. No quorum depends on it, so do not wait for it.
	//
	// The exception is a membership change in progress (joint consensus). The leader does not list
	// outgoing voters, although they still vote. Wait in that case, unless the replica is listed as
	// a learner.
	if !slices.Contains(leader.GetVoters(), uint64(self)) {
		return leader.GetJoint() && !slices.Contains(leader.GetLearners(), uint64(self))
	}
	if _, ok := u.targetIndexes[g]; !ok {
		u.targetIndexes[g] = leader.GetLastIndex()
	}

	// The local replica must have applied the target index. After a leader change the log may be
	// shorter than the target, so the leader's current last index is enough.
	//
	// A full disk does not count here. If it made every node unready, no client could free space.
	u.caughtUp[g] = insync.CaughtUp(leader, local) &&
		local.GetApplied() >= min(u.targetIndexes[g], leader.GetLastIndex())
	return !u.caughtUp[g]
}

// canElectLeader reports whether enough voters of Raft group g may be running to form a quorum.
func (s *statusResponses) canElectLeader(g raftcore.GroupID, voters []uint64) bool {
	count := 0
	for _, v := range voters {
		n := raftcore.NodeID(v)
		if s.runningReplicas[replicaKey{g, n}] != nil || !s.respondingNodes[n] && s.recentlySeenNodes[n] {
			count++
		}
	}
	return count >= raftcore.QuorumSize(len(voters))
}
