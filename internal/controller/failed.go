package controller

import (
	"cmp"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// failure is what the Controller knows of a failed replica.
type failure struct {
	since, heard int
	damage       string // what of it is damaged: it never runs again; empty = nothing is
}

// noteFailed takes in which replicas of a node have failed. The others are sound again: at once where the report names all that have
// failed, and else when it has had the time to name each of them.
func (c *controller) noteFailed(from raftcore.NodeID, rep *raftv1.NodeReport) {
	named := map[replicaKey]bool{}
	for _, f := range rep.GetFailed() {
		k := replicaKey{raftcore.GroupID(f.GetGroupId()), raftcore.ReplicaID(f.GetReplicaId())}
		known, ok := c.failed[k]
		if !ok {
			known.since = c.now
		}
		c.failed[k], named[k] = failure{known.since, c.now, cmp.Or(f.GetDamage(), known.damage)}, true
	}
	round := c.reportRound(len(rep.GetFailed()), int(rep.GetFailedCount()))
	for k, f := range c.failed { // each by itself: the order does not matter
		if c.nodeOf(k) == from && !named[k] && c.now-f.heard >= round {
			delete(c.failed, k)
		}
	}
}

// reportRound returns how many ticks a node needs to list all replicas if each report names only
// some of them; 0 if one report names all.
func (c *controller) reportRound(named, all int) int {
	if named == 0 || named >= all {
		return 0
	}
	return reportFreshness * c.cfg.ElectionTicks * (1 + all/named)
}
