package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/insync"
)

// findOutOfSyncReplicas completes g.laggingNodes, which holds the leader's report, from the
// statuses of the replicas themselves.
func (c *ClusterView) findOutOfSyncReplicas(g *raftGroupState, replicas []*multiraftv1.ReplicaStatus) {
	i := slices.IndexFunc(replicas, func(st *multiraftv1.ReplicaStatus) bool {
		return st.GetNodeId() == uint64(g.leader)
	})
	if i < 0 {
		return
	}

	leader := replicas[i]

	for _, st := range replicas {
		n := raftcore.NodeID(st.GetNodeId())
		if !insync.Replica(leader, st, c.statusByNode[n].GetDiskSpace()) && !slices.Contains(g.laggingNodes, n) {
			g.laggingNodes = append(g.laggingNodes, n)
		}
		if st.GetFailure() == "" && slices.Contains(g.voters, n) && insync.NeedsSnapshot(leader, st) {
			g.votersNeedingSnapshot = append(g.votersNeedingSnapshot, n)
		}
	}
}

// voterSnapshotProblems returns a finding for each voter that needs a snapshot. The controller
// reports other lag, but only after several election timeouts, because that lag is often brief.
func (c *ClusterView) voterSnapshotProblems() []*multiraftv1.HealthReason {
	found := c.newGroupFindingList()
	for _, g := range c.raftGroups {
		for _, n := range g.votersNeedingSnapshot {
			found.about(&g, fmt.Sprintf("have a replica on node %d that needs a snapshot", n)).Add(
				ofReplica(healthkind.ReplicaNeedsSnapshot, g.id, n),
				fmt.Sprintf("the replica of %s on node %d needs a snapshot", g.displayName, n),
				"the leader has discarded log entries that the replica lacks. "+
					"The replica cannot acknowledge writes until it has received a snapshot",
				fmt.Sprintf("wait, and keep the other nodes running. To check, run mrctl group describe %d", g.id))
		}
	}
	return found.findingsWithOverflowSummary()
}
