package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

var errLocalStatusUnknown = errors.New("cannot read the status of this node's replicas")

// CheckStop returns an error if stopping the local node now would cost a Raft group its quorum, and
// the group would keep it once its other voters are back and in sync.
func CheckStop(ctx context.Context, c *Cluster) error {
	s := c.queryStatuses(ctx, c.Groups)
	if !s.responded[c.Self] {
		return errLocalStatusUnknown
	}
	needed := slices.DeleteFunc(slices.Clone(c.Groups), func(g raftcore.GroupID) bool { return !c.isNeededForQuorum(s, g) })
	if len(needed) > 0 {
		return fmt.Errorf("%d Raft groups, for example group %d, need this node for their quorum until another replica is back and has caught up", len(needed), needed[0])
	}
	return nil
}

func (c *Cluster) isNeededForQuorum(s *statuses, g raftcore.GroupID) bool {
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
		if s.isInSync(g, n) {
			inSync++
		}
	}
	// If too few voters stay even with this node, as when the whole cluster stops, waiting cannot
	// preserve the quorum.
	return inSync < quorum && staying+1 >= quorum
}
