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

// markDurable notifies the Router that a corruption mark has been fsynced.
type markDurable struct{ store.Mark }

// handleCorruption passes corruption on to the Repairer or to the replica.
func (b *reconciler) handleCorruption(ctx actor.Context, d *store.DamageError) {
	h := b.groups[d.Group]
	switch {
	case d.Group == 0:
		b.cfg.Writer.OnFailure(d)
	case b.repair(ctx, d):
	// The replica was deleted or is already known to be corrupt. Any corruption that still matters
	// will be found again.
	case h == nil || h.damage != nil || h.suspended != nil:
	case h.stopped: // the replica had already failed
		b.recordCorrupt(h, d)
		b.writeMark(ctx, h)
	// A replica that awaits replacement is not notified again: handling the message could reread
	// the corrupt value and loop forever.
	case !awaitsReplacement(h.Board.Load()):
		ctx.Send(h.PID, &actors.Damaged{Err: d})
	}
}

func awaitsReplacement(s *actors.Status) bool {
	return s != nil && s.Damage != "" && s.Repair == actors.NoRepair
}

// recordCorrupt records that a replica has stopped because its data is corrupt.
func (b *reconciler) recordCorrupt(h *Hosted, d *store.DamageError) {
	h.damage = d
	b.cfg.Counters.ReplicasDamaged.Add(1)
	b.cfg.Replica.Logger.Error("replica is corrupt; it was stopped and must be replaced", "group", h.Group, "what", b.nameOf(h.Group), "file", d.File, "err", d)
}

// nameOf describes a group for log messages.
func (r *routerState) nameOf(g raftcore.GroupID) string {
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

// writeMark durably marks a replica as corrupt. Its actor must have stopped, so that the mark is
// ordered after all of its writes.
func (b *reconciler) writeMark(ctx actor.Context, h *Hosted) {
	m := store.Mark{Group: h.Group, Replica: h.Replica, File: h.damage.File, Reason: fmt.Sprint(h.damage.Err)}
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &markDurable{m}}
	store.PutMark(w.Batch, m)
	ctx.Send(b.writer, w)
}

func (b *reconciler) handleMarkDurable(m store.Mark) {
	h := b.groups[m.Group]
	switch {
	case m.Group == raftcore.MetadataGroup:
		b.cfg.Writer.OnFailure(fmt.Errorf("the metadata Raft group: %w", h.damage))
	case h != nil && h.Replica == m.Replica: // otherwise the replica has since been deleted
		h.Board.Mark(m, b.cfg.Replica.Node)
	}
}

// hostMarked adds a replica that was marked as corrupt before this start to the table. It has no
// actor, so messages to it become dead letters.
func (b *reconciler) hostMarked(ctx actor.Context, m store.Mark) {
	h := &Hosted{
		Group: m.Group, Replica: m.Replica, Board: &actors.Board{Changes: b.summary.changes}, ticks: &actors.TickCount{}, stopped: true,
		PID: actor.NewPID(ctx.Self().Address, fmt.Sprintf("g%d-damaged", m.Group)), damage: &store.DamageError{Group: m.Group, File: m.File, Err: errors.New(m.Reason)},
	}
	h.Board.Mark(m, b.cfg.Replica.Node)
	b.host(h)
}

// replace stops a corrupt replica, and then starts another one in its place.
func (b *reconciler) replace(ctx actor.Context, h *Hosted, by raftcore.ReplicaID) {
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
	if h.damage == nil { // a marked replica was already counted
		b.cfg.Counters.ReplicasDamaged.Add(1)
	}
	b.cfg.Replica.Logger.Warn("replacing a corrupt replica", "group", h.Group, "what", b.nameOf(h.Group), "replica", h.Replica, "by", h.replacement)
	b.unhost(h)
	b.publishSoon(ctx)
	b.tombstoned[h.Group], b.creating[h.Group] = max(b.tombstoned[h.Group], h.Replica), true
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &replicaCreated{group: h.Group, replica: h.replacement, joined: true}}
	store.PutReplacement(w.Batch, h.Group, h.replacement)
	ctx.Send(b.writer, w)
}
