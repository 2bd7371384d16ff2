package dispatch

import (
	"errors"
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file handles corruption that cannot be repaired in place (see repair.go for the rest):
//
//	found --> the replica reports it ------------------> the Controller orders a replacement here
//	      --> it cannot continue --> marked, synced ---^ --> the old one stops, a new one starts
//
// A replica that is marked as corrupt never runs again, even after a restart. The node shuts down
// if the metadata replica is marked, or if data shared by all groups is corrupt.

// corruptionFound notifies the Router of corruption that the store has detected.
type corruptionFound struct{ *store.DamageError }

// corruptionMarkDurable notifies the Router that a corruption mark has been fsynced.
type corruptionMarkDurable struct{ store.Mark }

// handleCorruption passes corruption on to the Repairer or to the replica.
func (b *reconciler) handleCorruption(ctx actor.Context, d *store.DamageError) {
	h := b.groups[d.Group]
	switch {
	case d.Group == 0:
		b.cfg.Writer.OnFailure(d)
	case b.requestRepair(ctx, d):
	// The replica was deleted or is already known to be corrupt. Any corruption that still matters
	// will be found again.
	case h == nil || h.corruption != nil || h.awaitedRepair != nil:
	case h.stopped: // the replica had already failed
		b.recordCorrupt(h, d)
		b.writeCorruptionMark(ctx, h)
	// Notify the replica, unless it is already waiting to be replaced. Handling the message could
	// reread the corrupt value and report it again, forever.
	case !awaitsReplacement(h.Board.Load()):
		ctx.Send(h.PID, &actors.CorruptionDetected{Err: d})
	}
}

func awaitsReplacement(s *actors.Status) bool {
	return s != nil && s.Damage != "" && s.Repair == actors.NoRepair
}

// recordCorrupt records that a replica has stopped because its data is corrupt.
func (b *reconciler) recordCorrupt(h *Hosted, d *store.DamageError) {
	h.corruption = d
	b.cfg.Counters.ReplicasDamaged.Add(1)
	b.cfg.Replica.Logger.Error("replica is corrupt; it was stopped and must be replaced", "group", h.Group, "what", b.describeGroup(h.Group), "file", d.File, "err", d)
}

// describeGroup describes a group for log messages.
func (r *routerState) describeGroup(g raftcore.GroupID) string {
	t, partition, ok := r.meta.Partition(g)
	switch {
	case g == raftcore.MetadataGroup:
		return "the metadata Raft group"
	case !ok:
		return "unknown topic"
	case t == r.meta.Coordinators():
		return fmt.Sprintf("consumer group coordinator %d", partition)
	}
	return fmt.Sprintf("topic %s partition %d", t.GetName(), partition)
}

// writeCorruptionMark durably marks a replica as corrupt. Its actor must have stopped, so that the
// mark is ordered after all of its writes.
func (b *reconciler) writeCorruptionMark(ctx actor.Context, h *Hosted) {
	m := store.Mark{Group: h.Group, Replica: h.Replica, File: h.corruption.File, Reason: fmt.Sprint(h.corruption.Err)}
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &corruptionMarkDurable{m}}
	store.PutCorruptMark(w.Batch, m)
	ctx.Send(b.writer, w)
}

func (b *reconciler) handleMarkDurable(m store.Mark) {
	h := b.groups[m.Group]
	switch {
	case m.Group == raftcore.MetadataGroup:
		b.cfg.Writer.OnFailure(fmt.Errorf("the metadata Raft group: %w", h.corruption))
	case h != nil && h.Replica == m.Replica: // otherwise the replica has since been deleted
		h.Board.Mark(m, b.cfg.Replica.Node)
	}
}

// addCorruptReplica registers a replica that was marked as corrupt before the node started. The
// replica gets no actor, so messages to it become dead letters.
func (b *reconciler) addCorruptReplica(ctx actor.Context, m store.Mark) {
	h := &Hosted{
		Group: m.Group, Replica: m.Replica, Board: &actors.Board{Changes: b.summary.changes}, ticks: &actors.TickCount{}, stopped: true,
		PID: actor.NewPID(ctx.Self().Address, fmt.Sprintf("g%d-damaged", m.Group)), corruption: &store.DamageError{Group: m.Group, File: m.File, Err: errors.New(m.Reason)},
	}
	h.Board.Mark(m, b.cfg.Replica.Node)
	b.addReplica(h)
}

// replaceReplica stops a corrupt replica, and then starts another one in its place.
func (b *reconciler) replaceReplica(ctx actor.Context, h *Hosted, by raftcore.ReplicaID) {
	stopping := h.replacement != 0
	h.replacement = by
	switch {
	case h.stopped:
		b.startReplacement(ctx, h)
	case !stopping:
		ctx.Stop(h.PID)
	}
}

// startReplacement stores the new replica's identity over that of the stopped one. This is a single
// write, so after a crash exactly one of the two exists. It deletes no data.
func (b *reconciler) startReplacement(ctx actor.Context, h *Hosted) {
	if h.corruption == nil { // a replica with recorded corruption has already been counted
		b.cfg.Counters.ReplicasDamaged.Add(1)
	}
	b.cfg.Replica.Logger.Warn("replacing a corrupt replica", "group", h.Group, "what", b.describeGroup(h.Group), "replica", h.Replica, "by", h.replacement)
	b.dropReplica(h)
	b.publishSoon(ctx)
	b.lastDeletedReplica[h.Group], b.creatingGroups[h.Group] = max(b.lastDeletedReplica[h.Group], h.Replica), true
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &replicaCreated{group: h.Group, replica: h.replacement, joinedExistingGroup: true}}
	store.PutReplacement(w.Batch, h.Group, h.replacement)
	ctx.Send(b.writer, w)
}
