package controller

import (
	"cmp"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// replicaFailure holds what the controller has learned about a failed replica from its node's
// status reports.
type replicaFailure struct {
	firstReportedTick, lastReportedTick int
	// corruptFile names the corrupt file if corruption has stopped the replica permanently.
	corruptFile string
}

// recordFailedReplicas updates c.failedReplicas from a node's status report: it adds failed
// replicas and removes those that have recovered. A node with many failed replicas lists only some
// in each report. An unlisted replica therefore counts as recovered only after the node has had
// time to list them all.
func (c *controller) recordFailedReplicas(from raftcore.NodeID, rep *raftv1.NodeReport) {
	named := map[replicaKey]bool{}
	for _, f := range rep.GetFailed() {
		k := replicaKey{raftcore.GroupID(f.GetGroupId()), raftcore.ReplicaID(f.GetReplicaId())}
		known, ok := c.failedReplicas[k]
		if !ok {
			known.firstReportedTick = c.nowTicks
		}

		c.failedReplicas[k] = replicaFailure{
			known.firstReportedTick, c.nowTicks, cmp.Or(f.GetDamage(), known.corruptFile),
		}
		named[k] = true
	}

	round := c.ticksToListAllFailedReplicas(len(rep.GetFailed()), int(rep.GetFailedCount()))
	for k, f := range c.failedReplicas { // entries are independent: the order does not matter
		if c.nodeOfReplica(k) == from && !named[k] && c.nowTicks-f.lastReportedTick >= round {
			delete(c.failedReplicas, k)
		}
	}
}

// ticksToListAllFailedReplicas returns how many ticks a node needs to list all its failed or
// corrupt replicas. total is the number of those replicas, and perReport is how many fit in one
// status report. The result is 0 if one report lists them all.
func (c *controller) ticksToListAllFailedReplicas(perReport, total int) int {
	if perReport == 0 || perReport >= total {
		return 0
	}
	return reportExpiryElectionTimeouts * c.cfg.ElectionTicks * (1 + total/perReport)
}
