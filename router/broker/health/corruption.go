package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// corruptionProblems returns a health problem for each corrupt replica, including replicas that are
// being rebuilt.
func (c *ClusterView) corruptionProblems() []*multiraftv1.HealthReason {
	var corrupt FindingList
	for i := range c.raftGroups {
		g := &c.raftGroups[i]
		n, replaced := g.placement.Replaces()
		if replaced {
			corrupt.Add(ofReplica(healthkind.ReplicaCorrupt, g.id, n),
				fmt.Sprintf("the replica of %s on node %d is corrupt: %s",
					g.displayName, n, g.placement.Open.Damage),
				"some of the replica's stored data cannot be read",
				"wait: the replica is being rebuilt on the same node from the other replicas")
		}

		for _, st := range g.corruptReplicas {
			if on := raftcore.NodeID(st.GetNodeId()); !replaced || on != n {
				why := st.GetFailure()
				if why == "" {
					why = "some of the replica's stored data is corrupt; " +
						"the replica keeps running and serves its intact data"
				}
				corrupt.Add(ofReplica(healthkind.ReplicaCorrupt, g.id, on),
					fmt.Sprintf("the replica of %s on node %d is corrupt: %s",
						g.displayName, on, st.GetDamage()), why, c.corruptionAdvice(g, st))
			}
		}
	}
	return corrupt.findingsWithOverflowSummary()
}

// corruptionAdvice returns how to repair a corrupt replica. The rebuild is automatic if the other
// replicas form a majority.
func (c *ClusterView) corruptionAdvice(g *raftGroupState, st *multiraftv1.ReplicaStatus) string {
	const putBack = "If a file was moved or not copied, stop the node and put the file back. "
	isOnlyReplica := len(g.assignedNodes) < 2 ||
		slices.Equal(g.voters, []raftcore.NodeID{raftcore.NodeID(st.GetNodeId())})

	switch {
	case g.id == raftcore.MetadataGroup && len(c.nodes) == 1, g.isCoordinator && isOnlyReplica:
		return "this internal Raft group has no other replica. " + putBack +
			"If the corruption persists, restore a backup into a new cluster " +
			"(docs/disaster-recovery.md#loss-of-all-disks)"
	case g.id == raftcore.MetadataGroup:
		return fmt.Sprintf("wait while the corrupt entries are repaired from the other nodes. If the corruption "+
			"persists, stop the node and replace it: %s", c.cliCommandsToReplaceNode(raftcore.NodeID(st.GetNodeId())))
	case g.leader != 0 && len(g.corruptReplicas) >= len(g.voters) && c.mayHavePacks(g):
		return fmt.Sprintf("the partition has no intact replica. "+putBack+"If the corruption persists, "+
			"list the compacted records that are lost, and then drop them: %s. "+
			"If no pack is corrupt, export the readable records and delete the topic, or restore it from a backup",
			usertext.Command("mrctl partition drop-corrupt-pack %s %s", g.topic, g.partition))
	case isOnlyReplica:
		return fmt.Sprintf("the partition has no other replica. "+putBack+
			"Otherwise export the records that are still readable, "+
			"one partition at a time: kcat -C -X max.partition.fetch.bytes=1 stops at the first corrupt batch, "+
			"and a later offset in -o continues after it. Then delete the topic: %s. "+
			"Restore the topic from a backup if you have one", usertext.Command("mrctl topic delete %s", g.topic))
	case g.leader == 0:
		return "start the nodes that are not alive: their replicas are needed to repair the corrupt replica"
	case c.raftGroups[0].hasFailedReplicaOn(raftcore.NodeID(st.GetNodeId())):
		// A node whose metadata replica has failed never learns of a rebuild.
		return c.failedReplicaAdvice(g, raftcore.NodeID(st.GetNodeId()))
	case st.GetFailure() == "" && len(g.voters) < 3:
		return "wait while the corrupt entries are repaired from the other replica. If the corruption persists, " +
			"replace the replica: " + cliCommandsToReplaceReplica(g, raftcore.NodeID(st.GetNodeId()))
	}

	return "wait while the corrupt entries are repaired from the other replicas. If the repair fails, the corrupt " +
		"replica is rebuilt automatically. The rebuild starts once a majority of the replicas is intact and caught up"
}

// mayHavePacks reports whether g is a partition of a compacted topic, even if compaction is paused.
func (c *ClusterView) mayHavePacks(g *raftGroupState) bool {
	topic, _, ok := c.meta.Partition(g.id)
	return ok && metadata.CleanupPolicyOf(topic.GetConfig()).Compact
}
