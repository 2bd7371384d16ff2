package recovery

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// planLostTails keeps only the newest replica of each Raft group if a node has lost fsynced writes. The other
// replicas can be a majority, which could elect a leader before the metadata removes them. Deleted topics are
// recovered too, because an undelete could otherwise start them from replicas that have forgotten writes.
func (d *recoveryPlanner) planLostTails() {
	for _, n := range d.plan.SurvivingNodes {
		if d.reportOf(n.ID).HasLostTail {
			d.plan.NodesWithLostTail = append(d.plan.NodesWithLostTail, n)
		}
	}
	if len(d.plan.NodesWithLostTail) == 0 {
		return
	}

	for _, p := range d.reportOf(d.plan.SoleMetadataVoter).Deleted.Partitions {
		d.partitionByGroup[p.Group] = p
		d.planGroupRecovery(p)
	}

	for _, g := range slices.Sorted(maps.Keys(d.replicasByGroup)) {
		newest := d.mostUpToDateReplica(g)
		for _, r := range d.replicasByGroup[g] {
			if g != raftcore.MetadataGroup && r.node != newest.node {
				d.plan.discardedReplicas = append(d.plan.discardedReplicas, r)
			}
		}
	}
}

// deleteDiscardedReplicas deletes those of the node's replicas that planLostTails does not keep.
func (p *Plan) deleteDiscardedReplicas(self store.Node, b *store.Batch) {
	for _, r := range p.discardedReplicas {
		if r.node == self.NodeID {
			store.PutTombstone(b, r.Group, r.ReplicaID)
		}
	}
}

// RecoversDeletedTopics reports whether the plan includes a topic that can be undeleted.
func (p *Plan) RecoversDeletedTopics() bool {
	return slices.ContainsFunc(p.GroupRecoveries, func(g GroupRecovery) bool { return g.IsDeleted })
}
