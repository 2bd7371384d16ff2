package dispatch

import (
	"errors"
	"fmt"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Router is the actor that brings messages to replicas. It is made of parts that share the roster.
type Router struct {
	roster
	hearing hearing
	pace    pace
	births  births
	reports reports
	inquiry inquiry
	leading leading

	stopping bool // its children have been told to stop

	// Scratch space of one frame.
	inbound map[raftcore.GroupID]*actors.Inbound
	order   []*Hosted
}

func newRouter(cfg Config) *Router {
	r := &Router{inbound: map[raftcore.GroupID]*actors.Inbound{}}
	r.roster = roster{
		cfg: cfg, meta: metadata.Empty(), groups: map[raftcore.GroupID]*Hosted{}, byPID: map[string]*Hosted{}, full: map[raftcore.NodeID]int{}, deleted: r.births.deleted,
		census: census{changes: &actors.Changes{}, due: true},
	}
	r.hearing = newHearing(&r.roster, &r.pace)
	r.pace = pace{roster: &r.roster, hearing: &r.hearing}
	r.births = births{
		roster: &r.roster, pace: &r.pace, birth: map[raftcore.GroupID]bool{}, buried: map[raftcore.GroupID]raftcore.ReplicaID{}, removing: map[raftcore.GroupID]*removing{},
		resting: map[raftcore.GroupID]resting{}, roused: map[raftcore.GroupID]uint64{},
	}
	r.reports = reports{roster: &r.roster, hearing: &r.hearing}
	r.inquiry = newInquiry(&r.roster, &r.hearing)
	r.leading = leading{roster: &r.roster, hearing: &r.hearing, starts: map[raftcore.NodeID]uint64{}}
	return r
}

// Props returns the Props with which the Router is spawned. It spawns the LogWriter, the Clock and the
// replicas as its children. A replica that panics is stopped for good and marked; a Router that panics ends
// the node, since protoactor would restart it beside the replicas that it has.
func Props(cfg Config) *actor.Props {
	r := newRouter(cfg)
	opts := append([]actor.PropsOption{
		actor.WithSupervisor(actors.StopAndReport(r.childFailed)), actor.WithGuardian(actors.StopAndReport(r.failed)),
	}, cfg.Props...)
	return actor.PropsFromProducer(func() actor.Actor { return r }, opts...)
}

// Receive is part of actor.Actor.
func (r *Router) Receive(ctx actor.Context) {
	if r.stopping {
		r.windDown(ctx.Message())
		return
	}
	switch m := ctx.Message().(type) {
	case *Dispatch:
		r.dispatch(ctx, m.Items)
	case *Frame:
		r.frame(ctx, m)
	case *actors.ClockTick:
		r.tick(ctx, m)
	case *controller.AskTransfer:
		r.askTransfer(ctx, m)
	case *controller.AskRaise:
		r.raise(ctx, m)
	case *Lost:
		r.lost(ctx, m)
	case *NodeGone:
		r.hearing.nodeGone(ctx, m.Node)
	case *MetadataApplied:
		r.births.metadataApplied(ctx, m.State)
	case leave:
		r.hearing.leaves(r.cfg.Replica.Node)
	case publish:
		r.publish()
	case *askSettings:
		r.inquiry.next = append(r.inquiry.next, *m)
	case *raftv1.Control: // this node's answer to itself
		r.inquiry.confirmed(m)
	case settingsHere:
		r.inquiry.tell(ctx, m.question)
	case *born:
		r.births.wasBorn(ctx, m)
	case *laid:
		r.births.wasLaid(ctx, m)
	case *buried:
		r.births.wasBuried(ctx, m)
	case *found:
		r.births.damageFound(ctx, m.DamageError)
	case *actors.RepairStatus:
		r.births.repairProgressed(ctx, m)
	case *marked:
		r.births.wasMarked(m.Mark)
	case *actor.Terminated:
		ctx.Send(r.clock, &actors.Untrack{PID: m.Who})
		if h, ok := r.byPID[m.Who.Id]; ok {
			r.births.ended(ctx, h)
		}
	case *actor.Started:
		r.start(ctx)
	case *actor.Stopping:
		r.stopping = true
	}
}

// windDown takes what comes while the children stop. protoactor tells only those that there were at first, and then waits for all:
// a replica that was spawned now would keep the Router from ever stopping. The next start finds it stored.
func (r *Router) windDown(msg any) {
	if _, last := msg.(*actor.Stopped); last {
		r.cfg.stopped()
		return
	}
	refuse(msg)
}

func (r *Router) start(ctx actor.Context) {
	r.writer = ctx.SpawnPrefix(actors.LogWriterProps(r.cfg.Writer, slices.Concat(r.cfg.Props, r.cfg.WriterProps)...), "log")
	r.clock = ctx.SpawnPrefix(actors.ClockProps(r.cfg.Props...), "clock")
	r.reports.startController(ctx)
	stored, marks, rest, err := r.stored()
	if err != nil {
		r.cfg.Writer.OnFailure(fmt.Errorf("listing the stored Raft groups: %w", err))
		return
	}
	for _, g := range stored {
		i := slices.IndexFunc(marks, func(m store.Mark) bool { return m.Group == g.Group && m.Replica == g.Replica })
		if g.Tombstone && i >= 0 {
			r.births.hostMarked(ctx, marks[i])
			continue
		}
		if g.Tombstone {
			r.births.buried[g.Group] = g.Replica
			continue
		}
		if rest[g.Group] {
			r.births.resting[g.Group] = resting{g.Replica, true}
			continue
		}
		h := r.births.spawn(ctx, g.Group, g.Replica, false)
		if g.Group == raftcore.MetadataGroup {
			r.pace.track(ctx, h)
			continue
		}
		r.pace.starting.waiting = append(r.pace.starting.waiting, starter{h, 0})
	}
	r.publish()
}

func (r *Router) stored() (groups []store.StoredGroup, marks []store.Mark, rest map[raftcore.GroupID]bool, err error) {
	v, err := r.cfg.Replica.Log.View()
	if err != nil {
		return nil, nil, nil, err
	}
	groups, errGroups := store.Groups(v)
	marks, errMarks := store.Marks(v)
	rest, errRest := restingIn(v)
	return groups, marks, rest, errors.Join(errGroups, errMarks, errRest, v.Close())
}

// childFailed marks the replica that broke an invariant; the other groups go on.
func (r *Router) childFailed(child *actor.PID, reason any) {
	if r.reports.controller != nil && child.Id == r.reports.controller.Id {
		r.reports.controller = nil
		r.cfg.Replica.Logger.Error("the controller failed", "reason", reason)
		return
	}
	h, ok := r.byPID[child.Id]
	if !ok { // the LogWriter, the Clock or the Repairer: the node needs all three
		r.cfg.Writer.OnFailure(fmt.Errorf("actor %s failed: %v", child.Id, reason))
		return
	}
	err, _ := reason.(error)
	switch d := store.Damage(h.Group, err); {
	case d != nil && d.Group == 0: // what all groups share
		r.cfg.Writer.OnFailure(d)
	case d != nil && r.births.suspend(h, d):
	case d != nil:
		r.births.damaged(h, d)
	default:
		r.cfg.Counters.ReplicasFailed.Add(1)
		r.cfg.Replica.Logger.Error("replica failed", "group", h.Group, "reason", reason)
	}
	if s := h.Board.Load(); s != nil {
		r.sayFailed(s)
	}
	h.Board.Fail(h.Group, h.Replica, r.cfg.Replica.Node, fmt.Sprint(reason))
}

// failed hears of a panic of the Router itself.
func (r *Router) failed(_ *actor.PID, reason any) {
	r.cfg.Writer.OnFailure(fmt.Errorf("the message router of this node panicked: %v", reason))
}
