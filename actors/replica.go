package actors

import (
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Replica is the actor of one member of one group. It is made of parts, each of which does one thing and answers for what
// it has under way; what they share is the member. The Replica itself hands out messages as they come, and has the turn.
//
// Life: Started opens the log and the machine and builds the Core. From then on messages are stepped as they
// come and flushed once per turn. Stopping, after a stop or a panic, ends every request that still waits.
type Replica struct {
	member

	appends      appends
	reads        reads
	readers      readers
	disk         disk
	applier      applier
	candidacy    candidacy
	handover     handover
	steering     steering
	snapshotsOut snapshotsOut
	snapshotsIn  snapshotsIn
	retention    retention
	settings     settings
	producers    producers
	coordination coordination
	calls        calls
	quiescence   quiescence
	timings      timings
	traces       traces

	debug bool // every RPC is logged
}

// ReplicaProps returns the Props with which a Replica is spawned. The producer has no side effects:
// protoactor calls it before it checks the name.
func ReplicaProps(cfg ReplicaConfig, opts ...actor.PropsOption) *actor.Props {
	opts = append(opts, actor.WithMailbox(func() actor.Mailbox {
		b := newDrainMailbox(cfg.TurnMessagesMax)
		cfg.Board.mailbox.Store(b)
		return b
	}))
	return actor.PropsFromProducer(func() actor.Actor { return newReplica(cfg) }, opts...)
}

// Receive is part of actor.Actor.
func (r *Replica) Receive(ctx actor.Context) {
	if r.quiescence.quiet && wakes(ctx.Message()) && !r.quiescence.echo(ctx.Message()) {
		r.quiescence.rouse(ctx.Message())
	}
	switch m := ctx.Message().(type) {
	case drained:
		r.turn()
	case *Propose:
		if m.Wait != nil {
			r.traces.takeTraced(m)
		}
		if m.FirstSentAgo > 0 {
			r.producers.takeRepeated(m)
		}
		r.appends.proposals = append(r.appends.proposals, m)
	case *Inbound:
		r.step(m)
	case *Persisted:
		r.persisted(m)
	case *ReadEnd:
		r.reads.ends = append(r.reads.ends, m.Reply)
	case *Coordinate:
		r.coordination.serve(m)
	case *WaitReadable:
		r.await(*m)
	case *CancelWait:
		r.readers.cancel(m.ID)
	case *Unary:
		r.calls.waiting = append(r.calls.waiting, m)
	case *chunkStored:
		r.snapshotsIn.stored(m)
	case *snapshotEnded:
		r.snapshotEnded(m)
	case *Inspect:
		r.inspect(m)
	case *Damaged:
		r.noteDamage(m.Err)
	case *RepairStatus:
		r.repair = *m
	case *Retain:
		r.cfg.Retention = m.Retention
	case *Settings:
		r.settings.answered(m.Question)
	case *RenewSettings:
		r.settings.renew(m.Reply)
	case *Confirm:
		r.reads.ends = append(r.reads.ends, confirming{&r.member, m.Reply})
	case *Unreachable:
		r.unreachable(m.Node)
	case *NodeGone:
		r.candidacy.nodeGone(m.Node, m.After)
	case *SetTarget:
		r.steering.target, r.quiescence.unseen = m.Target, true // what steered says is of the one before
	case *Transfer:
		r.transfer(m)
	case *Campaign:
		r.candidacy.campaigns, r.candidacy.campaignIn, r.candidacy.lostLeader = campaignsMax, 0, 0
	case *Quiesce:
		r.quiescence.asked, r.quiescence.late = m, 0
	case *Suspect:
		r.quiescence.suspect(m.Node, m.After)
	case *NodeBack:
		r.quiescence.nodeBack(m.Node)
	case tick, flush, *Wake: // what they announce is read in the turn that follows
	case *actor.Started:
		r.start(ctx)
	case *actor.Stopping, *actor.Restarting: // the supervisor never restarts; if something did, nobody may be left waiting
		r.end()
	}
}

func (r *Replica) transfer(m *Transfer) {
	if r.coordination.holds(m) {
		End(m, coordinator.ErrRebalancing)
		return
	}
	r.handover.begin(m)
}

func (r *Replica) await(w WaitReadable) {
	if w.Offset == AllApplied {
		_, high := r.machine.Bounds()
		w.Offset = high - 1
	}
	r.readers.wait(w)
}

func (r *Replica) start(ctx actor.Context) {
	r.self, r.root = ctx.Self(), ctx.ActorSystem().Root
	if err := r.open(); err != nil {
		panic(fmt.Errorf("cannot open the replica of Raft group %d: %w", r.cfg.Group, err))
	}
	r.debug = debugs(r.cfg.Logger)
	r.disk.out = outlet{r.cfg.Sender, r.cfg.Tracing, r.cfg.Counters}
	if w := r.newWrite(); r.log.DropStrays(w.Batch) {
		r.store(w)
	}
	if r.cfg.Campaign {
		r.candidacy.campaigns = campaignsMax
	}
	_, r.readers.readable = r.machine.Bounds()
	r.disk.leaveAt = r.cfg.ElectionTicks
	r.timings.role, r.timings.term = raftcore.Follower, r.core.Status().Term
	r.retention.retainIn = int(uint64(r.cfg.Group) % uint64(r.cfg.RetentionTicks)) // not all groups at the same tick
	r.publish()
	if r.cfg.OnApplied != nil {
		r.cfg.OnApplied(r.machine)
	}
	r.turnAgain()
}

// newReplica gives each part the member, and those other parts that it needs.
func newReplica(cfg ReplicaConfig) *Replica {
	r := new(Replica)
	r.cfg = cfg.withDefaults()
	m := &r.member
	r.appends = appends{member: m, disk: &r.disk, handover: &r.handover, timings: &r.timings, traces: &r.traces}
	r.reads.member = m
	r.disk = disk{member: m, calls: &r.calls, handover: &r.handover, snapshotsIn: &r.snapshotsIn, timings: &r.timings, traces: &r.traces}
	r.applier = applier{member: m, appends: &r.appends, disk: &r.disk, readers: &r.readers, reads: &r.reads, snapshotsOut: &r.snapshotsOut, traces: &r.traces}
	r.candidacy.member = m
	r.handover = handover{member: m, appends: &r.appends, traces: &r.traces}
	r.steering = steering{member: m, handover: &r.handover, traces: &r.traces}
	r.snapshotsOut = snapshotsOut{member: m, traces: &r.traces}
	r.snapshotsIn = snapshotsIn{member: m, traces: &r.traces}
	r.retention = retention{member: m, appends: &r.appends, settings: &r.settings}
	r.settings = settings{member: m, reads: &r.reads, retention: &r.retention}
	r.producers = producers{member: m, appends: &r.appends}
	r.coordination = coordination{member: m, appends: &r.appends, reads: &r.reads, clock: Steady(r.cfg.Clock)}
	r.calls.member = m
	r.quiescence = quiescence{member: m, candidacy: &r.candidacy, steering: &r.steering}
	r.timings.member = m
	r.traces.connect(m, &r.steering)
	return r
}

func (r *Replica) open() (err error) {
	if r.log, err = store.OpenLog(r.cfg.Log, r.cfg.Group, r.cfg.CacheBytes); err != nil {
		return err
	}
	r.log.ShareCache(r.cfg.Recent)
	if err := r.applier.openMachine(); err != nil {
		return err
	}
	r.origin = raftcore.Origin{Replica: r.log.Replica(), Start: r.cfg.Start}
	r.appends.nextSeq = r.cfg.FirstProposal
	r.core, err = raftcore.New(raftcore.Config{
		Group: r.cfg.Group, Self: r.log.Replica(), Storage: &soundLog{Log: r.log, member: &r.member, disk: &r.disk}, Applied: r.state.Applied,
		ElectionTicks: r.cfg.ElectionTicks,
		Members:       r.state.Members, FollowedTarget: r.state.FollowedTarget, Vouch: r.cfg.Vouch, Counters: r.cfg.Core, Staged: r.snapshotsIn.staged,
		EntryBytesMax: r.cfg.EntryBytesMax + raftcore.EntryOverheadMax(r.cfg.TurnMessagesMax), Limits: r.cfg.Raft,
	})
	return err
}

// end answers everybody who waits.
func (r *Replica) end() {
	for _, p := range r.parts() {
		p.end()
	}
	r.traces.lost(ErrStopped)
	if r.log != nil {
		r.log.DropCache()
	}
}

func (r *Replica) unreachable(n raftcore.NodeID) {
	for id, node := range r.state.Members { // at most one member of a group per node: the order does not matter
		if node == n {
			r.core.ReportUnreachable(id)
		}
	}
}

// fail takes the replica out of its group without touching its durable state.
func (r *Replica) fail(err error) {
	r.failure = err
	r.cfg.Logger.Error("replica failed", "group", r.cfg.Group, "err", err)
	r.publish()
}

// part is one concern of a replica. Everything that can be under way belongs to one, which answers for it.
type part interface {
	// age lets time pass. In most turns no tick has come, and ticks is 0.
	age(ticks int)
	// underWay says that something has begun and not ended: the group does not go quiet meanwhile.
	underWay() bool
	// end answers everybody who waits. Nothing follows it.
	end()
}

// parts are in the order in which time passes for them. The disk is first: one of Raft's ticks lets it forget who was heard of
// lately, and leadership goes to one of those when the disk has stalled. Raft's ticks follow, with candidacy: what comes after
// asks it who leads. The handover is before steering, which begins some: no time has passed for those. Retention, producers and
// coordination come last: their proposals are in the entries of the same turn.
func (r *Replica) parts() [14]part {
	return [...]part{
		&r.disk, &r.candidacy, &r.appends, &r.handover, &r.reads, &r.settings, &r.readers,
		&r.steering, &r.snapshotsOut, &r.snapshotsIn, &r.calls, &r.retention, &r.producers, &r.coordination,
	}
}

// stopAndReport is a supervisor that never restarts: a panic is a broken invariant, and the state that broke
// it must not serve again. The child is stopped and report is told, in the parent's turn.
type stopAndReport struct {
	report func(child *actor.PID, reason any)
}

// StopAndReport returns the supervisor for a parent of replicas. protoactor's default restarts.
func StopAndReport(report func(child *actor.PID, reason any)) actor.SupervisorStrategy {
	return &stopAndReport{report}
}

// HandleFailure is part of actor.SupervisorStrategy.
func (s *stopAndReport) HandleFailure(_ *actor.ActorSystem, sup actor.Supervisor, child *actor.PID, _ *actor.RestartStatistics, reason, _ any) {
	sup.StopChildren(child)
	s.report(child, reason)
}
