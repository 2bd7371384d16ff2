package actors

import (
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Replica is the actor for one member of one Raft group. It dispatches messages to its components
// and runs the loop iteration. Each component handles one concern and owns its work in progress.
//
// On actor.Started, it opens the log and the state machine and creates the Core. It then steps
// messages as they arrive and flushes once per iteration. On actor.Stopping, after a stop or a
// panic, it fails every pending request.
type Replica struct {
	sharedState

	proposer         proposer
	reads            readIndexQueue
	readWaiters      readWaiters
	disk             diskTracker
	applier          applier
	campaigner       campaigner
	leaderTransfer   leaderTransfer
	reconfigurer     reconfigurer
	snapshotsOut     snapshotsOut
	snapshotsIn      snapshotsIn
	retention        retentionEnforcer
	settings         settingsCheck
	producerExpiry   producerExpiry
	groupCoordinator groupCoordinator
	rpcs             rpcQueue
	quiescence       quiescence
	metrics          replicaMetrics
	traces           traces

	logRPCs bool // log every RPC
}

// ReplicaProps returns the Props for spawning a Replica. The producer function has no side effects,
// because protoactor calls it before it checks that the name is free.
func ReplicaProps(cfg ReplicaConfig, opts ...actor.PropsOption) *actor.Props {
	opts = append(opts, actor.WithMailbox(func() actor.Mailbox {
		b := newDrainMailbox(cfg.TurnMessagesMax)
		cfg.Board.mailbox.Store(b)
		return b
	}))
	return actor.PropsFromProducer(func() actor.Actor { return newReplica(cfg) }, opts...)
}

// Receive implements actor.Actor.
func (r *Replica) Receive(ctx actor.Context) {
	if r.quiescence.quiesced && wakesReplica(ctx.Message()) && !r.quiescence.isLateResponse(ctx.Message()) {
		r.quiescence.wakeFor(ctx.Message())
	}
	switch m := ctx.Message().(type) {
	case mailboxDrained:
		r.runIteration()
	case *Propose:
		if m.WaitSpan != nil {
			r.traces.startProposeSpan(m)
		}
		if m.FirstSentAgoMillis > 0 {
			r.producerExpiry.markRetry(m)
		}
		r.proposer.proposals = append(r.proposer.proposals, m)
	case *Inbound:
		r.step(m)
	case *Persisted:
		r.onPersisted(m)
	case *ReadEnd:
		r.reads.pendingReads = append(r.reads.pendingReads, m.Reply)
	case *ConsumerGroupRequest:
		r.groupCoordinator.serve(m)
	case *WaitReadable:
		r.waitReadable(*m)
	case *CancelWait:
		r.readWaiters.cancel(m.ID)
	case *UnaryRPC:
		r.rpcs.queuedRPCs = append(r.rpcs.queuedRPCs, m)
	case *snapshotChunkStored:
		r.snapshotsIn.onChunkStored(m)
	case *snapshotTransferEnded:
		r.onSnapshotEnded(m)
	case *Inspect:
		r.inspect(m)
	case *CorruptionDetected:
		r.recordCorruption(m.Err)
	case *RepairStatus:
		r.repair = *m
	case *SetRetention:
		r.cfg.Retention = m.Retention
	case *SettingsConfirmed:
		r.settings.onResponse(m.RequestID)
	case *RenewSettings:
		r.settings.renew(m.Reply)
	case *ReadAppliedIndex:
		r.reads.pendingReads = append(r.reads.pendingReads, appliedIndexReplyAdapter{&r.sharedState, m.Reply})
	case *PeerUnreachable:
		r.reportUnreachable(m.Node)
	case *NodeGone:
		r.campaigner.onNodeGone(m.Node, m.CampaignAfterTicks)
	case *SetTargetMembership: // stay awake for a tick to act on the new target replica set
		r.reconfigurer.target, r.quiescence.changedSinceTick = m.Target, true
	case *Transfer:
		r.startTransfer(m)
	case *Campaign:
		r.campaigner.campaignsLeft, r.campaigner.ticksToCampaign, r.campaigner.lostLeader = earlyCampaignsMax, 0, 0
	case *Quiesce:
		r.quiescence.quiesceRequest, r.quiescence.ticksSinceRequest = m, 0
	case *SuspectNode:
		r.quiescence.onSuspect(m.Node, m.CampaignAfterTicks)
	case *NodeBack:
		r.quiescence.onNodeBack(m.Node)
	case ticksPending, runIterationRequest, *Wake: // these messages only trigger the next loop iteration
	case *actor.Started:
		r.start(ctx)
	case *actor.Stopping, *actor.Restarting: // fail all pending requests
		r.shutdown()
	}
}

func (r *Replica) startTransfer(m *Transfer) {
	if r.groupCoordinator.blocksTransfer(m) {
		FailRequest(m, coordinator.ErrRebalancing)
		return
	}
	r.leaderTransfer.beginTransfer(m)
}

func (r *Replica) waitReadable(w WaitReadable) {
	if w.Offset == AllApplied {
		_, high := r.machine.Bounds()
		w.Offset = high - 1
	}
	r.readWaiters.wait(w)
}

func (r *Replica) start(ctx actor.Context) {
	r.self, r.root = ctx.Self(), ctx.ActorSystem().Root
	if err := r.open(); err != nil {
		panic(fmt.Errorf("cannot open the replica of Raft group %d: %w", r.cfg.Group, err))
	}
	r.logRPCs = debugEnabled(r.cfg.Logger)
	r.disk.sender = heldResponseSender{r.cfg.Sender, r.cfg.Tracing, r.cfg.Counters}
	if w := r.newWrite(); r.log.DropStaleGenerations(w.Batch) {
		r.submitWrite(w)
	}
	if r.cfg.Campaign {
		r.campaigner.campaignsLeft = earlyCampaignsMax
	}
	_, r.readWaiters.readableOffset = r.machine.Bounds()
	r.disk.transferAtStallTicks = r.cfg.ElectionTicks
	r.metrics.role, r.metrics.term = raftcore.Follower, r.core.Status().Term
	// Spread the groups' retention checks over different ticks.
	r.retention.ticksToCheck = int(uint64(r.cfg.Group) % uint64(r.cfg.RetentionTicks))
	r.publish()
	if r.cfg.OnApplied != nil {
		r.cfg.OnApplied(r.machine)
	}
	r.scheduleIteration()
}

// newReplica creates a Replica and wires each component to its dependencies.
func newReplica(cfg ReplicaConfig) *Replica {
	r := new(Replica)
	r.cfg = cfg.withDefaults()
	m := &r.sharedState
	r.proposer = proposer{sharedState: m, disk: &r.disk, leaderTransfer: &r.leaderTransfer, metrics: &r.metrics, traces: &r.traces}
	r.reads.sharedState = m
	r.disk = diskTracker{sharedState: m, rpcs: &r.rpcs, leaderTransfer: &r.leaderTransfer, snapshotsIn: &r.snapshotsIn, metrics: &r.metrics, traces: &r.traces}
	r.applier = applier{sharedState: m, proposer: &r.proposer, disk: &r.disk, readWaiters: &r.readWaiters, reads: &r.reads, snapshotsOut: &r.snapshotsOut, traces: &r.traces}
	r.campaigner.sharedState = m
	r.leaderTransfer = leaderTransfer{sharedState: m, proposer: &r.proposer, traces: &r.traces}
	r.reconfigurer = reconfigurer{sharedState: m, leaderTransfer: &r.leaderTransfer, traces: &r.traces}
	r.snapshotsOut = snapshotsOut{sharedState: m, traces: &r.traces}
	r.snapshotsIn = snapshotsIn{sharedState: m, traces: &r.traces}
	r.retention = retentionEnforcer{sharedState: m, proposer: &r.proposer, settings: &r.settings}
	r.settings = settingsCheck{sharedState: m, reads: &r.reads, retention: &r.retention}
	r.producerExpiry = producerExpiry{sharedState: m, proposer: &r.proposer}
	r.groupCoordinator = groupCoordinator{sharedState: m, proposer: &r.proposer, reads: &r.reads, clock: WithSteadyClock(r.cfg.Clock)}
	r.rpcs.sharedState = m
	r.quiescence = quiescence{sharedState: m, campaigner: &r.campaigner, reconfigurer: &r.reconfigurer}
	r.metrics.sharedState = m
	r.traces.setDependencies(m, &r.reconfigurer)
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
	r.proposalOrigin = raftcore.Origin{Replica: r.log.Replica(), Start: r.cfg.Start}
	r.proposer.nextSeq = r.cfg.FirstProposal
	r.core, err = raftcore.New(raftcore.Config{
		Group: r.cfg.Group, Self: r.log.Replica(), Storage: &raftStorage{Log: r.log, replica: &r.sharedState, disk: &r.disk}, Applied: r.state.Applied,
		ElectionTicks: r.cfg.ElectionTicks,
		Members:       r.state.Members, AppliedTargetID: r.state.FollowedTarget, IsListedReplica: r.cfg.Vouch, Counters: r.cfg.Core, IsSnapshotStaged: r.snapshotsIn.isStaged,
		EntryBytesMax: r.cfg.EntryBytesMax + raftcore.EntryOverheadMax(r.cfg.TurnMessagesMax), Limits: r.cfg.Raft,
	})
	return err
}

// shutdown fails all pending requests and releases the entry cache.
func (r *Replica) shutdown() {
	for _, p := range r.components() {
		p.shutdown()
	}
	r.traces.failAll(ErrStopped)
	if r.log != nil {
		r.log.DropCache()
	}
}

func (r *Replica) reportUnreachable(n raftcore.NodeID) {
	for id, node := range r.state.Members { // one member per node: the order does not matter
		if node == n {
			r.core.ReportUnreachable(id)
		}
	}
}

// fail stops the replica from taking part in its group, and leaves its durable state untouched.
func (r *Replica) fail(err error) {
	r.failure = err
	r.cfg.Logger.Error("replica failed", "group", r.cfg.Group, "err", err)
	r.publish()
}

// component is one concern of a replica. All work in progress must belong to a component.
type component interface {
	// advance runs the component's timers. It is called in every iteration, usually with 0 ticks.
	advance(ticks int)
	// busy reports whether work is in progress, which keeps the group from quiescing.
	busy() bool
	// shutdown fails all pending requests. The component does no further work.
	shutdown()
}

// components returns the components in the order in which they advance:
//
//   - The disk is first. After a stall it transfers leadership to a recently active follower, and
//     Raft's ticks can reset that information.
//   - The campaigner ticks Raft next, because the remaining components ask Raft for the leader.
//   - leaderTransfer precedes the reconfigurer, so that a transfer that the reconfigurer starts
//     does not lose these ticks.
//   - Retention, producer expiry and the group coordinator are last. Their proposals join the
//     entries of the same iteration.
func (r *Replica) components() [14]component {
	return [...]component{
		&r.disk, &r.campaigner, &r.proposer, &r.leaderTransfer, &r.reads, &r.settings, &r.readWaiters,
		&r.reconfigurer, &r.snapshotsOut, &r.snapshotsIn, &r.rpcs, &r.retention, &r.producerExpiry, &r.groupCoordinator,
	}
}

// stopAndReportSupervisor is a supervisor that never restarts a child. A panic means a broken
// invariant, and the state that broke it must not serve again. It stops the child and calls report
// on the parent's goroutine.
type stopAndReportSupervisor struct {
	report func(child *actor.PID, reason any)
}

// StopAndReport returns the supervisor for a parent of replicas. It replaces protoactor's default,
// which restarts a failed child.
func StopAndReport(report func(child *actor.PID, reason any)) actor.SupervisorStrategy {
	return &stopAndReportSupervisor{report}
}

// HandleFailure implements actor.SupervisorStrategy.
func (s *stopAndReportSupervisor) HandleFailure(_ *actor.ActorSystem, sup actor.Supervisor, child *actor.PID, _ *actor.RestartStatistics, reason, _ any) {
	sup.StopChildren(child)
	s.report(child, reason)
}
