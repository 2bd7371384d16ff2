package controller

import (
	"cmp"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// failure is what the Controller knows about a failed replica.
type failure struct {
	since, lastReported int
	damage              string // the corrupt file if the replica is retired, otherwise empty
}

// recordFailed records the failed replicas in a node's report. An unlisted replica counts as
// recovered immediately if the report is complete, and otherwise once the node has had time to list
// all its failed replicas.
func (c *controller) recordFailed(from raftcore.NodeID, rep *raftv1.NodeReport) {
	named := map[replicaKey]bool{}
	for _, f := range rep.GetFailed() {
		k := replicaKey{raftcore.GroupID(f.GetGroupId()), raftcore.ReplicaID(f.GetReplicaId())}
		known, ok := c.failed[k]
		if !ok {
			known.since = c.now
		}
		c.failed[k], named[k] = failure{known.since, c.now, cmp.Or(f.GetDamage(), known.damage)}, true
	}
	round := c.reportCycleTicks(len(rep.GetFailed()), int(rep.GetFailedCount()))
	for k, f := range c.failed { // entries are independent: the order does not matter
		if c.nodeOf(k) == from && !named[k] && c.now-f.lastReported >= round {
			delete(c.failed, k)
		}
	}
}

// reportCycleTicks returns how many ticks a node needs to list all replicas if each report names
// only some of them. It returns 0 if one report names all.
func (c *controller) reportCycleTicks(named, all int) int {
	if named == 0 || named >= all {
		return 0
	}
	return reportExpiryTimeouts * c.cfg.ElectionTicks * (1 + all/named)
}
