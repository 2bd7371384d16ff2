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

// Stop checks repeatedly whether a node can stop. The zero value is ready to use.
type Stop struct {
	// previousCommits holds each Raft group's commit index at the previous check. A voter counts as
	// in sync only if its log has reached that index. The leader's lag report alone is too coarse:
	// it can omit a follower that needs a snapshot. The current commit index would be too strict,
	// because some follower always trails it under load.
	previousCommits map[raftcore.GroupID]uint64
}

// Check returns an error if stopping the local node now would cost a Raft group its quorum, and
// the group would keep it once its other voters are back and in sync.
func (p *Stop) Check(ctx context.Context, c *Cluster) error {
	s := c.queryStatuses(ctx, c.Groups)
	if !s.responded[c.Self] {
		return errLocalStatusUnknown
	}
	var needed []raftcore.GroupID
	commits := make(map[raftcore.GroupID]uint64, len(c.Groups))
	for _, g := range c.Groups {
		commits[g] = max(s.leaders[g].GetCommit(), s.running[replicaKey{g, c.Self}].GetCommit())
		if c.isNeededForQuorum(s, g, cmp.Or(p.previousCommits[g], commits[g])) {
			needed = append(needed, g)
		}
	}
	p.previousCommits = commits
	if len(needed) > 0 {
		return fmt.Errorf("%d Raft groups, for example group %d, need this node for their quorum until another replica is back and has caught up", len(needed), needed[0])
	}
	return nil
}

// isNeededForQuorum reports whether g needs the local node because too few other voters have
// reached the index target.
func (c *Cluster) isNeededForQuorum(s *statuses, g raftcore.GroupID, target uint64) bool {
	local := s.running[replicaKey{g, c.Self}]
	voters := local.GetVoters()
	if leader := s.leaders[g]; leader != nil {
		voters = leader.GetVoters()
	}
	// A group with one or two voters loses its quorum whenever a voter stops.
	quorum := quorumSize(voters)
	if local == nil || !slices.Contains(voters, uint64(c.Self)) || quorum == len(voters) {
		return false
	}
	staying, inSync := 0, 0
	for _, v := range voters {
		n := raftcore.NodeID(v)
		if n == c.Self || c.IsGone(n) {
			continue
		}
		staying++
		if s.isInSync(g, n) && s.running[replicaKey{g, n}].GetLastIndex() >= target {
			inSync++
		}
	}
	// If too few voters stay even with this node, as when the whole cluster stops, waiting cannot
	// preserve the quorum.
	return inSync < quorum && staying+1 >= quorum
}
