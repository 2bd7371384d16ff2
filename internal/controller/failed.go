package controller

import (
	"cmp"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// replicaFailure is what the Controller knows about a failed replica.
type replicaFailure struct {
	firstReportedTick, lastReportedTick int
	corruptFile                         string // set if corruption has stopped the replica permanently
}

// recordFailed records the failed replicas in a node's status report, and forgets those that have
// recovered. A large report lists only some failed replicas. In that case an unlisted replica
// counts as recovered only after the node has had time to list them all.
func (c *controller) recordFailed(from raftcore.NodeID, rep *raftv1.NodeReport) {
	named := map[replicaKey]bool{}
	for _, f := range rep.GetFailed() {
		k := replicaKey{raftcore.GroupID(f.GetGroupId()), raftcore.ReplicaID(f.GetReplicaId())}
		known, ok := c.failedReplicas[k]
		if !ok {
			known.firstReportedTick = c.nowTicks
		}
		c.failedReplicas[k], named[k] = replicaFailure{known.firstReportedTick, c.nowTicks, cmp.Or(f.GetDamage(), known.corruptFile)}, true
	}
	round := c.reportCycleTicks(len(rep.GetFailed()), int(rep.GetFailedCount()))
	for k, f := range c.failedReplicas { // entries are independent: the order does not matter
		if c.nodeOf(k) == from && !named[k] && c.nowTicks-f.lastReportedTick >= round {
			delete(c.failedReplicas, k)
		}
	}
}

// reportCycleTicks returns how many ticks a node needs to list all replicas of a kind, when each
// status report names only some. It returns 0 if one report names them all.
func (c *controller) reportCycleTicks(named, all int) int {
	if named == 0 || named >= all {
		return 0
	}
	return reportExpiryTimeouts * c.cfg.ElectionTicks * (1 + all/named)
}
