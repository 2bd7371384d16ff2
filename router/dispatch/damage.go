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
//	found --> the replica reports it --------------------------> the Controller orders a replacement here
//	      --> the replica cannot continue --> marked, synced ----^    --> the old replica stops, the new one is filled
//
// A marked replica never runs again, not even after a restart. A mark in the metadata group ends the
// node, and so does corruption of data that all groups share.

// found says that somebody has found damage.
type found struct{ *store.DamageError }

// marked says that a mark is durable.
type marked struct{ store.Mark }

// damageFound passes corruption on to the Repairer or to the replica.
func (b *births) damageFound(ctx actor.Context, d *store.DamageError) {
	h := b.groups[d.Group]
	switch {
	case d.Group == 0:
		b.cfg.Writer.OnFailure(d)
	case b.repair(ctx, d):
	case h == nil || h.damage != nil || h.suspended != nil: // deleted meanwhile, or found again if it matters
	case h.ended: // it had failed before
		b.damaged(h, d)
		b.mark(ctx, h)
	case !awaitsReplacement(h.Board.Load()): // otherwise the turn that the message causes could read the value again, without end
		ctx.Send(h.PID, &actors.Damaged{Err: d})
	}
}

func awaitsReplacement(s *actors.Status) bool {
	return s != nil && s.Damage != "" && s.Repair == actors.NoRepair
}

// damaged notes that a replica has ended because it is damaged.
func (b *births) damaged(h *Hosted, d *store.DamageError) {
	h.damage = d
	b.cfg.Counters.ReplicasDamaged.Add(1)
	b.cfg.Replica.Logger.Error("replica is corrupt; it was stopped and must be replaced", "group", h.Group, "what", b.nameOf(h.Group), "file", d.File, "err", d)
}

// nameOf says to people what a group is.
func (r *roster) nameOf(g raftcore.GroupID) string {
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

// mark follows what the replica has written: its actor has ended.
func (b *births) mark(ctx actor.Context, h *Hosted) {
	m := store.Mark{Group: h.Group, Replica: h.Replica, File: h.damage.File, Reason: fmt.Sprint(h.damage.Err)}
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &marked{m}}
	store.PutMark(w.Batch, m)
	ctx.Send(b.writer, w)
}

func (b *births) wasMarked(m store.Mark) {
	h := b.groups[m.Group]
	switch {
	case m.Group == raftcore.MetadataGroup:
		b.cfg.Writer.OnFailure(fmt.Errorf("the metadata Raft group: %w", h.damage))
	case h != nil && h.Replica == m.Replica: // else it has been deleted meanwhile
		h.Board.Mark(m, b.cfg.Replica.Node)
	}
}

// hostMarked shows a replica that was marked before this start. There is no actor: what is sent to it comes back.
func (b *births) hostMarked(ctx actor.Context, m store.Mark) {
	h := &Hosted{
		Group: m.Group, Replica: m.Replica, Board: &actors.Board{Changes: b.census.changes}, ticks: &actors.TickCount{}, ended: true,
		PID: actor.NewPID(ctx.Self().Address, fmt.Sprintf("g%d-damaged", m.Group)), damage: &store.DamageError{Group: m.Group, File: m.File, Err: errors.New(m.Reason)},
	}
	h.Board.Mark(m, b.cfg.Replica.Node)
	b.host(h)
}

// replace stops a corrupt replica, and then starts another one in its place.
func (b *births) replace(ctx actor.Context, h *Hosted, by raftcore.ReplicaID) {
	stopping := h.replacement != 0
	h.replacement = by
	switch {
	case h.ended:
		b.startReplacement(ctx, h)
	case !stopping:
		ctx.Stop(h.PID)
	}
}

// startReplacement stores the new replica's identity over that of the stopped one. This is a single
// write, so after a crash exactly one of the two exists. It deletes no data.
func (b *births) startReplacement(ctx actor.Context, h *Hosted) {
	if h.damage == nil { // a marked replica has been counted
		b.cfg.Counters.ReplicasDamaged.Add(1)
	}
	b.cfg.Replica.Logger.Warn("replacing a corrupt replica", "group", h.Group, "what", b.nameOf(h.Group), "replica", h.Replica, "by", h.replacement)
	b.unhost(h)
	b.publishSoon(ctx)
	b.buried[h.Group], b.birth[h.Group] = max(b.buried[h.Group], h.Replica), true
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &born{group: h.Group, replica: h.replacement, joined: true}}
	store.PutReplacement(w.Batch, h.Group, h.replacement)
	ctx.Send(b.writer, w)
}
