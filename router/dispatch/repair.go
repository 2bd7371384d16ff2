package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/repairer"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file connects the replicas to the node's Repairer:
//
//	corrupt entry found --> Repairer --> RepairStatus --> replica's status --> Controller
//	a replica needs the entry --> suspended --> Repairer --> restarted, as after an undelete

// sendToRepairer sends a message to the Repairer. Most nodes never need one, so it is spawned on
// first use.
func (r *routerState) sendToRepairer(ctx actor.Context, msg any) {
	if r.repairer == nil {
		cfg := repairer.Config{
			Log: r.cfg.Replica.Log, Sender: r.cfg.Sender, Sources: r.repairSources, ElectionTicks: r.electionTicks(),
			Counters: r.cfg.Replica.Counters, Logger: r.cfg.Replica.Logger,
		}
		r.repairer = ctx.SpawnPrefix(repairer.Props(cfg, r.cfg.Props...), "repairer")
	}
	ctx.Send(r.repairer, msg)
}

// repairSources returns the live peers that have a replica of a group and understand requests for
// entries. It runs in the Repairer, so it reads only published state.
func (r *routerState) repairSources(id raftcore.GroupID) (sources []raftcore.NodeID, all bool) {
	meta := r.cfg.Tables.Load().Meta
	nodes := nodesOf(meta)
	if id != raftcore.MetadataGroup {
		g, _ := meta.Group(id)
		nodes = nil
		for _, m := range slices.Concat(g.Current, g.Open.Voters) {
			nodes = append(nodes, m.Node)
		}
	}
	all = len(nodes) > 0
	for _, n := range nodes {
		switch node, _ := meta.Node(n); {
		case n == r.cfg.Replica.Node || slices.Contains(sources, n) || !raftcore.Version(node.GetRules()).Has(raftcore.FeatureEntryRepair):
		case r.isGone(n):
			all = false
		default:
			sources = append(sources, n)
		}
	}
	return sources, all
}

// requestRepair asks the Repairer to repair d, and reports whether d is a corrupt log entry.
func (r *routerState) requestRepair(ctx actor.Context, d *store.DamageError) bool {
	entry, ok := d.Entry()
	if ok {
		r.sendToRepairer(ctx, &repairer.RepairRequest{Entry: entry, Damage: d})
	}
	return ok
}

// suspendForRepair holds a replica that failed on a corrupt entry until the entry is repaired, and
// reports whether it did. The metadata replica is never suspended, because without it a node does
// not know its peers.
func (b *reconciler) suspendForRepair(h *Hosted, d *store.DamageError) bool {
	if _, ok := d.Entry(); !ok || h.Group == raftcore.MetadataGroup {
		return false
	}
	h.awaitedRepair = d
	b.cfg.Replica.Logger.Warn("replica paused until a corrupt log entry is repaired", "group", h.Group, "what", b.describeGroup(h.Group), "err", d)
	return true
}

// handleRepairStatus handles a progress report from the Repairer.
func (b *reconciler) handleRepairStatus(ctx actor.Context, m *actors.RepairStatus) {
	h := b.groups[m.Group]
	switch {
	case h == nil:
	case h.stopped && h.awaitedRepair != nil && m.State == actors.NoRepair:
		b.finishParking(ctx, h)
	case h.stopped && h.awaitedRepair != nil:
		h.Board.ShowRepair(*m)
	// Forward only changes, so that a quiesced group is not woken needlessly.
	case h.repairStatus.State != m.State || h.repairStatus.Generation != m.Generation:
		h.repairStatus = *m
		ctx.Send(h.PID, m)
	}
}
