package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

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

	stop := insync.Stop{
		Nodes: []raftcore.NodeID{c.SelfID}, Voters: voters, Outgoing: outgoing, Desired: desired,
		IsPartition: c.IsPartition(g),
		Describe: func(n raftcore.NodeID) insync.Voter {
			replica := s.runningReplicas[replicaKey{g, n}]
			return insync.Voter{
				IsLeaving:  c.IsNodeGone(n),
				Responds:   s.respondingNodes[n],
				Runs:       replica != nil,
				IsCaughtUp: s.isInSync(g, n) && replica.GetLastIndex() >= target,
				Disk:       s.diskSpace[n],
			}
		},
	}
	return slices.ContainsFunc(stop.FindShortages(), c.canWaitingHelp)
}

// canWaitingHelp is false if the Raft group needs all its voters, as with one or two. It is also false
// if too many of them are down or about to stop, for example when the whole cluster is stopping.
func (c *ClusterView) canWaitingHelp(s insync.Shortage) bool {
	staying := slices.DeleteFunc(slices.Clone(s.Voters), func(n raftcore.NodeID) bool {
		return n != c.SelfID && c.IsNodeGone(n)
	})

	quorum := raftcore.QuorumSize(len(s.Voters))
	return quorum < len(s.Voters) && len(staying) >= quorum
}
