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

// CatchUp tracks whether each voter on a node has caught up once since the node started. The result
// is then permanent. Otherwise a burst of writes or an election could remove all nodes from a load
// balancer at the same time. The zero value is ready to use.
type CatchUp struct {
	isComplete atomic.Bool

	mu       sync.Mutex // held during a check
	caughtUp map[raftcore.GroupID]bool
	// targets holds the leader's last log index when a check first reached the leader. The leader's
	// lag report alone is too coarse, because it tolerates a lag of many entries.
	targets map[raftcore.GroupID]uint64
}

// Check returns nil if the node has caught up, and otherwise the reason. Only one check queries the
// cluster at a time, so frequent probes cannot overload it.
func (u *CatchUp) Check(ctx context.Context, c *Cluster) error {
	if u.isComplete.Load() {
		return nil
	}
	if !u.mu.TryLock() {
		return errCheckInProgress
	}
	defer u.mu.Unlock()
	if u.caughtUp == nil {
		u.caughtUp, u.targets = map[raftcore.GroupID]bool{}, map[raftcore.GroupID]uint64{}
	}
	pending := slices.DeleteFunc(slices.Clone(c.Groups), func(g raftcore.GroupID) bool { return u.caughtUp[g] })
	s := c.queryStatuses(ctx, append([]raftcore.GroupID{raftcore.MetadataGroup}, pending...))
	// A node that has just started may not have reached its peers yet. The metadata leader's
	// response shows which of them are really down.
	if s.leaders[raftcore.MetadataGroup] == nil || !s.responded[c.Self] {
		return errMetadataLeaderUnknown
	}
	pending = slices.DeleteFunc(pending, func(g raftcore.GroupID) bool { return !u.mustWaitFor(s, g, c.Self) })
	if len(pending) > 0 {
		return fmt.Errorf("%d of this node's %d replicas have not caught up since it started, for example in Raft group %d", len(pending), len(c.Groups), pending[0])
	}
	u.isComplete.Store(true)
	u.caughtUp, u.targets = nil, nil
	return nil
}

// mustWaitFor reports whether the replica of g on node self has yet to catch up.
func (u *CatchUp) mustWaitFor(s *statuses, g raftcore.GroupID, self raftcore.NodeID) bool {
	leader, local := s.leaders[g], s.running[replicaKey{g, self}]
	if leader == nil {
		return slices.Contains(local.GetVoters(), uint64(self)) && s.canElectLeader(g, local.GetVoters())
	}
	// No quorum depends on a learner or a removed replica. During a joint configuration, the status
	// omits the outgoing voters, and this replica may be one of them.
	if !slices.Contains(leader.GetVoters(), uint64(self)) {
		return leader.GetJoint() && !slices.Contains(leader.GetLearners(), uint64(self))
	}
	if _, ok := u.targets[g]; !ok {
		u.targets[g] = leader.GetLastIndex()
	}
	// A later leader may have discarded the entry at the target index.
	u.caughtUp[g] = s.isInSync(g, self) && local.GetApplied() >= min(u.targets[g], leader.GetLastIndex())
	return !u.caughtUp[g]
}

// canElectLeader reports whether a quorum of the voters of g may be running.
func (s *statuses) canElectLeader(g raftcore.GroupID, voters []uint64) bool {
	count := 0
	for _, v := range voters {
		if n := raftcore.NodeID(v); s.running[replicaKey{g, n}] != nil || !s.responded[n] && s.heard[n] {
			count++
		}
	}
	return count >= quorumSize(voters)
}
