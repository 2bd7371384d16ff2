package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/insync"
)

var errLocalStatusUnknown = errors.New("cannot read the status of this node's replicas")

// StopChecker checks whether the local node can stop without costing a Raft group its quorum. Call
// Check repeatedly on the same StopChecker. The zero value is ready to use.
type StopChecker struct {
	// previousCommitIndexes holds each Raft group's commit index at the previous call to Check. A
	// voter counts as caught up only if its log has reached that index. Two simpler tests do not
	// work:
	//
	//   - Being in sync is not enough, because a Raft group without a leader lists no follower as
	//     lagging.
	//   - The current commit index is too strict, because under load some follower always trails
	//     it.
	previousCommitIndexes map[raftcore.GroupID]uint64
}

// Check returns an error if the local node should wait before it stops. The node should wait if
// stopping now would cost some Raft group its quorum, and that Raft group's other voters can still
// come back and catch up.
func (p *StopChecker) Check(ctx context.Context, c *ClusterView) error {
	s := c.queryStatuses(ctx, c.LocalRaftGroups)
	if !s.respondingNodes[c.SelfID] {
		return errLocalStatusUnknown
	}

	var needed []raftcore.GroupID
	commits := make(map[raftcore.GroupID]uint64, len(c.LocalRaftGroups))
	for _, g := range c.LocalRaftGroups {
		commits[g] = max(s.leaders[g].GetCommit(), s.runningReplicas[replicaKey{g, c.SelfID}].GetCommit())
		if c.isNeededForQuorum(s, g, cmp.Or(p.previousCommitIndexes[g], commits[g])) {
			needed = append(needed, g)
		}
	}

	p.previousCommitIndexes = commits
	if len(needed) > 0 {
		return fmt.Errorf("%d Raft groups, for example group %d, need this node for their quorum until another "+
			"replica is back and has caught up", len(needed), needed[0])
	}
	return nil
}

// isNeededForQuorum reports whether Raft group g would lose its quorum if the local node stopped
// now. Another voter counts toward the quorum only if its log has reached index target. The result
// is false if waiting for other voters would not save the quorum either.
func (c *ClusterView) isNeededForQuorum(s *statusResponses, g raftcore.GroupID, target uint64) bool {
	local := s.runningReplicas[replicaKey{g, c.SelfID}]
	if local == nil {
		return false
	}

	membership := cmp.Or(s.leaders[g], local)
	var voters []raftcore.NodeID
	for _, v := range membership.GetVoters() {
		voters = append(voters, raftcore.NodeID(v))
	}

	outgoing, desired := c.VotersAroundMove(g)
	if !membership.GetJoint() {
		outgoing = nil
	}

	counts := func(n raftcore.NodeID) bool {
		replica := s.runningReplicas[replicaKey{g, n}]
		switch {
		case replica != nil && insync.BothLackSpace(s.diskSpace[c.SelfID], s.diskSpace[n], c.IsPartition(g)):
			return true
		case !slices.Contains(voters, n) && !slices.Contains(outgoing, n):
			// A future voter may lag, because it is promoted only once it is in sync.
			return s.respondingNodes[n] && s.diskSpace[n] != multiraftv1.DiskSpace_DISK_SPACE_SHORT
		}
		return s.isInSync(g, n) && replica.GetLastIndex() >= target
	}

	// The leader counts a stopped node as in sync for an election timeout, and may switch to the
	// desired voters in that time.
	return c.isNeededAmong(voters, counts) || c.isNeededAmong(outgoing, counts) || c.isNeededAmong(desired, counts)
}

// isNeededAmong is isNeededForQuorum for one set of voters. counts reports whether another voter
// counts toward the quorum.
func (c *ClusterView) isNeededAmong(voters []raftcore.NodeID, counts func(raftcore.NodeID) bool) bool {
	// A Raft group with one or two voters needs all of them for a quorum. The node never waits for
	// such a Raft group, because it loses its quorum no matter when the node stops.
	quorum := quorumSize(len(voters))
	if !slices.Contains(voters, c.SelfID) || quorum == len(voters) {
		return false
	}

	staying, inSync := 0, 0
	for _, n := range voters {
		if n == c.SelfID || c.IsNodeGone(n) {
			continue
		}
		staying++
		if counts(n) {
			inSync++
		}
	}

	// Report true only if waiting can help. It cannot if too many voters are down or about to stop,
	// for example when the whole cluster is stopping. The remaining voters and this node must
	// together form a quorum.
	return inSync < quorum && staying+1 >= quorum
}
