package recovery

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/proto/lineage"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// planLostTails keeps only the newest replica of each Raft group if a node has lost fsynced writes. The other
// replicas can be a majority, which could elect a leader before the metadata removes them. The rule includes the
// Raft groups of deleted topics, because an undelete would start them.
func (d *recoveryPlanner) planLostTails() {
	for _, n := range d.plan.SurvivingNodes {
		if d.reportOf(n.ID).HasLostTail {
			d.plan.NodesWithLostTail = append(d.plan.NodesWithLostTail, n)
		}
	}
	if len(d.plan.NodesWithLostTail) == 0 {
		return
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

// applyLostTails deletes the node's discarded replicas, and updates its start history.
func (p *Plan) applyLostTails(self *store.Node, b *store.Batch) {
	for _, r := range p.discardedReplicas {
		if r.node == self.NodeID {
			store.PutTombstone(b, r.Group, r.ReplicaID)
		}
	}

	// The lost writes can include the node's latest start. Peers that know of that start would reject the node as
	// an old copy, so it skips more starts than they compare.
	if slices.ContainsFunc(p.NodesWithLostTail, func(n Node) bool { return n.ID == self.NodeID }) {
		self.SetStart(lineage.Start{Number: self.Start + 1 + lineage.EarlierMax})
	}
}
