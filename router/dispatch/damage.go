package dispatch

import (
	"errors"
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file takes out replicas that are damaged, and not the node:
//
//	a read of the replica itself, or of a client, or the store finds damage
//	  --> the replica ends (actors/damage.go) --> marked, synced --> reported to the Controller
//	  --> a target has another replica here --> the old one is deleted, the new one born (reconcile.go) and filled
//
// The mark is first: after another start the old replica must not run either. Damage to the metadata group, or to what all groups
// share, ends the node.

// found says that somebody has found damage.
type found struct{ *store.DamageError }

// marked says that a mark is durable.
type marked struct{ store.Mark }

// damageFound tells the replica, which knows whether its group can do without it.
func (b *births) damageFound(ctx actor.Context, d *store.DamageError) {
	h := b.groups[d.Group]
	switch {
	case d.Group == 0:
		b.cfg.Writer.OnFailure(d)
	case h == nil || h.damage != nil: // deleted meanwhile, or known
	case h.ended: // it had failed before
		b.damaged(h, d)
		b.mark(ctx, h)
	default:
		ctx.Send(h.PID, &actors.Damaged{Err: d})
	}
}

// damaged notes that a replica has ended because it is damaged.
func (b *births) damaged(h *Hosted, d *store.DamageError) {
	h.damage = d
	b.cfg.Counters.ReplicasDamaged.Add(1)
	b.cfg.Replica.Logger.Error("replica is damaged, and never runs again", "group", h.Group, "what", b.nameOf(h.Group), "file", d.File, "err", d)
}

// nameOf says to people what a group is.
func (r *roster) nameOf(g raftcore.GroupID) string {
	t, partition, ok := r.meta.Partition(g)
	switch {
	case g == raftcore.MetadataGroup:
		return "the metadata group"
	case !ok:
		return "of no topic that this node knows"
	case t == r.meta.Coordinators():
		return fmt.Sprintf("coordinator %d of consumer groups", partition)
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
		b.cfg.Writer.OnFailure(fmt.Errorf("the metadata group: %w", h.damage))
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
