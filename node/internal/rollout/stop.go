package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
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
		return fmt.Errorf("%d Raft groups, for example group %d, need this node for their quorum until another replica is back and has caught up", len(needed), needed[0])
	}
	return nil
}

// isNeededForQuorum reports whether Raft group g would lose its quorum if the local node stopped
// now. Another voter counts toward the quorum only if its log has reached index target. The result
// is false if waiting for other voters would not save the quorum either.
func (c *ClusterView) isNeededForQuorum(s *statusResponses, g raftcore.GroupID, target uint64) bool {
	local := s.runningReplicas[replicaKey{g, c.SelfID}]
	voters := local.GetVoters()
	if leader := s.leaders[g]; leader != nil {
		voters = leader.GetVoters()
	}
	// A Raft group with one or two voters needs all of them for a quorum. The node never waits for
	// such a Raft group, because it loses its quorum no matter when the node stops.
	quorum := quorumSize(voters)
	if local == nil || !slices.Contains(voters, uint64(c.SelfID)) || quorum == len(voters) {
		return false
	}
	staying, inSync := 0, 0
	for _, v := range voters {
		n := raftcore.NodeID(v)
		if n == c.SelfID || c.IsNodeGone(n) {
			continue
		}
		staying++
		if s.isInSync(g, n) && s.runningReplicas[replicaKey{g, n}].GetLastIndex() >= target {
			inSync++
		}
	}
	// Report true only if waiting can help. It cannot if too many voters are down or about to stop,
	// for example when the whole cluster is stopping. The remaining voters and this node must
	// together form a quorum.
	return inSync < quorum && staying+1 >= quorum
}
