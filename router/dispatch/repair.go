package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/repairer"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file connects the replicas to the node's Repairer, which replaces corrupt log entries with
// copies from peers. Repair progress reaches the Controller through the replica's status. A replica
// that cannot continue without the corrupt entry is stopped, and restarted after the repair.

// sendToRepairer sends a message to the Repairer actor, which repairs corrupt log entries. Most
// nodes never need a Repairer, so it is spawned on first use.
func (r *routerState) sendToRepairer(ctx actor.Context, msg any) {
	if r.logRepairer == nil {
		cfg := repairer.Config{
			Log:                  r.cfg.Replica.Log,
			Sender:               r.cfg.Sender,
			NodesWithRaftLog:     r.repairSources,
			ElectionTimeoutTicks: r.electionTimeoutTicks(),
			Counters:             r.cfg.Replica.Counters,
			Logger:               r.cfg.Replica.Logger,
		}
		r.logRepairer = ctx.SpawnPrefix(repairer.Props(cfg, r.cfg.Props...), "repairer")
	}
	ctx.Send(r.logRepairer, msg)
}

// repairSources returns the live peers from which a corrupt log entry of a Raft group can be
// fetched. allAvailable is false if a peer that could supply the entry is down, or if the Raft
// group is unknown. The function runs in the Repairer's goroutine, so it reads only the immutable
// state that the Router publishes.
func (r *routerState) repairSources(id raftcore.GroupID) (sources []raftcore.NodeID, allAvailable bool) {
	meta := r.cfg.Tables.Load().Meta
	nodes := registeredNodeIDs(meta)
	if id != raftcore.MetadataGroup {
		g, _ := meta.Group(id)
		nodes = nil
		for _, m := range slices.Concat(g.Current, g.Open.Voters) {
			nodes = append(nodes, m.Node)
		}
	}

	allAvailable = len(nodes) > 0
	for _, n := range nodes {
		switch _, isMember := meta.Node(n); {
		case n == r.cfg.Replica.Node || slices.Contains(sources, n) || !isMember:
		case r.isPresumedDown(n):
			allAvailable = false
		default:
			sources = append(sources, n)
		}
	}

	return sources, allAvailable
}

// requestRepair asks the Repairer to fetch a corrupt log entry from a peer. It does nothing and
// returns false if the corrupt data is not a log entry.
func (r *routerState) requestRepair(ctx actor.Context, d *store.CorruptionError) bool {
	entry, ok := d.CorruptEntryRef()
	if ok {
		r.sendToRepairer(ctx, &repairer.RepairRequest{CorruptEntry: entry, Corruption: d})
	}
	return ok
}

// suspendForRepair marks a replica that failed on a corrupt log entry as waiting for the repair. It
// returns false for other kinds of corruption. It also returns false for the metadata replica,
// because the node needs that replica to find the peers that could supply the entry.
func (b *replicaReconciler) suspendForRepair(h *ReplicaHandle, d *store.CorruptionError) bool {
	if _, ok := d.CorruptEntryRef(); !ok || h.Group == raftcore.MetadataGroup {
		return false
	}
	h.corruptionAwaitingRepair = d
	b.cfg.Replica.Logger.Warn("replica paused until a corrupt log entry is repaired",
		"group", h.Group, "what", b.raftGroupDisplayName(h.Group), "err", d)
	return true
}

// handleRepairStatus handles a progress report from the Repairer.
func (b *replicaReconciler) handleRepairStatus(ctx actor.Context, m *actors.RepairStatus) {
	h := b.replicasByGroup[m.Group]
	switch {
	case h == nil:
	case h.actorStopped && h.corruptionAwaitingRepair != nil && m.State == actors.NoRepair:
		b.unregisterAndFlushReplica(ctx, h)
	case h.actorStopped && h.corruptionAwaitingRepair != nil:
		h.Status.ShowRepair(*m)
	// Forward the repair status to the replica only if it has changed, because every message wakes
	// a quiesced replica.
	case h.repairStatus.State != m.State || h.repairStatus.Generation != m.Generation:
		h.repairStatus = *m
		ctx.Send(h.PID, m)
	}
}
