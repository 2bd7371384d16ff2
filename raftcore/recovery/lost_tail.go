package recovery

import (
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// planLostTails keeps only the newest replica of each Raft group if a node has lost fsynced writes. The other
// replicas can be a majority, which could elect a leader before the metadata removes them. Deleted topics are
// recovered too, because an undelete could otherwise start them from replicas that have forgotten writes.
func (d *recoveryPlanner) planLostTails() error {
	for _, n := range d.plan.SurvivingNodes {
		if d.reportOf(n.ID).HasLostTail {
			d.plan.NodesWithLostTail = append(d.plan.NodesWithLostTail, n)
		}
	}
	if len(d.plan.NodesWithLostTail) == 0 {
		return nil
	}

	for _, r := range d.reports {
		if r.Transactions == nil {
			return fmt.Errorf("%w: the report of node %d is from an earlier release, which cannot recover from "+
				"missing writes: use this release on all nodes", ErrInvalidReports, r.Node)
		}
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
	return nil
}

// deleteDiscardedReplicas deletes those of the node's replicas that planLostTails does not keep.
func (p *Plan) deleteDiscardedReplicas(self store.Node, b *store.Batch) {
	for _, r := range p.discardedReplicas {
		if r.node == self.NodeID {
			store.PutTombstone(b, r.Group, r.ReplicaID)
		}
	}
}
