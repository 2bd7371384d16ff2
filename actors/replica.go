package actors

import (
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Replica is the actor for one member of one Raft group. It dispatches messages to its components
// and runs the event loop. Each component handles one concern, such as proposals or snapshots.
//
// On actor.Started, the replica opens its log and state machine and creates the raftcore.Core. It
// then steps Raft messages as they arrive, and processes Raft's output once per loop iteration. On
// actor.Stopping, which also follows a panic, it fails every pending request.
type Replica struct {
	sharedState

	proposer          proposer
	linearizableReads readIndexQueue
	readWaiters       readWaiters
	disk              diskWriteTracker
	applier           applier
	applyLoader       applyLoader
	catchUp           catchUpSender
	storage           raftStorage
	campaigner        campaigner
	leaderTransfer    leaderTransfer
	membershipChanger membershipChanger
	outgoingSnapshots outgoingSnapshots
	snapshotReceiver  snapshotReceiver
	raftRPCs          raftRPCQueue
	quiescence        quiescence
	followerLag       followerLagTracker
	replicationFilter replicationFilter
	commitRequester   commitRequester
	metrics           replicaMetrics
	traces            traces

	// partition and coordinator point to the replica's kind, for the requests that only that kind
	// serves. At most one of them is set.
	partition   *partitionKind
	coordinator *coordinatorKind
	kindDeps    kindDeps

	// undeliveredCommandResults holds the command results whose callbacks have not run yet.
	// runCommandCallbacks runs them.
	undeliveredCommandResults []commandResult
}

// ReplicaProps returns the Props for spawning a Replica. Constructing the actor must have no side
// effects, because protoactor constructs it before checking that the actor's name is free.
func ReplicaProps(cfg ReplicaConfig, opts ...actor.PropsOption) *actor.Props {
	opts = append(opts, actor.WithMailbox(func() actor.Mailbox {
		b := newBatchingMailbox(cfg.TurnMessagesMax)
		cfg.Status.mailbox.Store(b)
		return b
	}))
	return actor.PropsFromProducer(func() actor.Actor { return newReplica(cfg) }, opts...)
}

// Receive implements actor.Actor.
func (r *Replica) Receive(ctx actor.Context) {
	msg := ctx.Message()
	if r.quiescence.quiesced && wakeModeOf(msg) != staysQuiesced && !r.quiescence.isLateResponse(msg) {
		r.quiescence.wakeForMessage(msg)
	}

	switch m := msg.(type) {
	case mailboxDrained:
		r.runLoopIteration()
	case Request:
		m.deliver(r)
	case *WriteCompleted:
		r.onWriteCompleted(m)
	case *backgroundReadDone:
		r.onBackgroundReadDone(m)
	case *CancelWaitReadable:
		r.readWaiters.cancelWaiter(m.ID)
	case *snapshotTransferEnded:
		r.onSnapshotTransferEnded(m)
	case *CorruptionDetected:
		r.recordCorruption(m.Err)
		r.snapshotReceiver.discardIfCorrupt(m.Err)
	case *RepairStatus:
		r.latestRepairStatus = *m
	case *PeerUnreachable:
		r.reportUnreachable(m.Node)
	case *NodeExited:
		r.campaigner.onNodeExited(m.Node, m.CampaignAfterTicks)
	case *SetTargetMembership:
		// Stay awake until the next tick, which starts the membership change.
		r.membershipChanger.targetMembership = m.Target
		r.quiescence.mustTickBeforeQuiescing = true
	case *StartCampaign:
		r.campaigner.campaignAttemptsLeft = earlyCampaignAttemptsMax
		r.campaigner.ticksUntilCampaign = 0
		r.campaigner.exitedLeader = 0
	case *LeaderQuiesced:
		r.quiescence.quiesceRequest = m
		r.quiescence.ticksSinceQuiesceRequest = 0
		r.followerLag.onLeaderQuiesced(m)
	case *FollowerLagNotice:
		r.followerLag.onLagNotice(*m)
	case *CommitUpdatesWanted:
		if !r.disk.isStalled() { // an update would reset the follower's election timer
			r.replicationFilter.onCommitUpdatesWanted(m)
		}
	case *NodeSuspectedDown:
		r.quiescence.onNodeSuspectedDown(m.Node, m.CampaignAfterTicks)
	case *NodeReachable:
		r.quiescence.onNodeReachable(m.Node)
	case *WakeReplica:
		r.campaigner.onWoken()
	case ticksPending, loopIterationRequest: // these only trigger a loop iteration
	case *actor.Started:
		r.start(ctx)
	case *actor.Stopping, *actor.Restarting: // fail all pending requests
		r.shutdown()
	}
}

func (r *Replica) waitReadable(w WaitReadableRequest) {
	if w.Offset == AllAppliedRecords {
		_, high := r.stateMachine.Bounds()
		w.Offset = high - 1
	} else {
		r.cfg.Status.watches.hadReaders.Store(true)
	}
	r.readWaiters.addWaiter(w)
}

func (r *Replica) start(ctx actor.Context) {
	r.selfPID, r.rootContext = ctx.Self(), ctx.ActorSystem().Root
	if err := r.openLogAndRaft(); err != nil {
		panic(fmt.Errorf("cannot open the replica of Raft group %d: %w", r.cfg.Group, err))
	}

	r.disk.responseSender = heldResponseSender{r.cfg.Sender, r.cfg.Tracing, r.cfg.Counters}
	r.snapshotReceiver.recoverLeftoverData()
	r.campaigner.scheduleStartupCampaign()

	r.readWaiters.readableBounds = r.appliedOffsetBounds()
	r.resetRecent()
	r.cfg.Status.watches.resetBounds(r.appliedOffsetBounds())
	r.disk.stallTicksBeforeTransfer = r.cfg.ElectionTicks
	r.metrics.role, r.metrics.term = raftcore.Follower, r.raftCore.Status().Term

	r.publishTerm()
	r.publishStatus()
	if r.cfg.OnApplied != nil {
		r.cfg.OnApplied(r.stateMachine)
	}
	r.scheduleLoopIteration()
}

// newReplica creates a Replica and wires each component to its dependencies.
func newReplica(cfg ReplicaConfig) *Replica {
	r := new(Replica)
	r.cfg = cfg.withDefaults()
	r.kind = metadataKind{r}
	r.kindDeps = kindDeps{host: r, cfg: &r.cfg}

	m := &r.sharedState
	r.proposer = proposer{
		sharedState:    m,
		disk:           &r.disk,
		leaderTransfer: &r.leaderTransfer,
		metrics:        &r.metrics,
		traces:         &r.traces,
	}

	r.linearizableReads.sharedState = m
	r.disk = diskWriteTracker{
		sharedState:      m,
		raftRPCs:         &r.raftRPCs,
		leaderTransfer:   &r.leaderTransfer,
		snapshotReceiver: &r.snapshotReceiver,
		metrics:          &r.metrics,
		traces:           &r.traces,
	}

	r.applier = applier{
		sharedState:       m,
		proposer:          &r.proposer,
		disk:              &r.disk,
		linearizableReads: &r.linearizableReads,
		outgoingSnapshots: &r.outgoingSnapshots,
		membershipChanger: &r.membershipChanger,
		traces:            &r.traces,
		recent:            recentPublisher{sharedState: m},
	}

	r.applyLoader.sharedState = m
	r.catchUp = catchUpSender{sharedState: m, storage: &r.storage, membershipChanger: &r.membershipChanger}
	r.storage = raftStorage{replicaState: m, disk: &r.disk, catchUp: &r.catchUp, applyLoader: &r.applyLoader}

	r.campaigner.sharedState = m
	r.leaderTransfer = leaderTransfer{
		sharedState: m, proposer: &r.proposer, traces: &r.traces, handOverLocks: r.handOverLocks,
	}
	r.membershipChanger = membershipChanger{
		sharedState: m, leaderTransfer: &r.leaderTransfer, traces: &r.traces, snapshots: &r.outgoingSnapshots,
	}
	r.outgoingSnapshots = outgoingSnapshots{sharedState: m, traces: &r.traces}
	r.snapshotReceiver = snapshotReceiver{sharedState: m, traces: &r.traces, raftRPCs: &r.raftRPCs}

	r.raftRPCs.sharedState = m
	r.quiescence = quiescence{sharedState: m, campaigner: &r.campaigner, membershipChanger: &r.membershipChanger}
	r.followerLag = followerLagTracker{sharedState: m, membershipChanger: &r.membershipChanger}
	r.replicationFilter.sharedState = m
	r.commitRequester = commitRequester{sharedState: m, readWaiters: &r.readWaiters}
	r.metrics.sharedState = m
	r.traces.setDependencies(m, &r.membershipChanger)
	return r
}

func (r *Replica) openLogAndRaft() (err error) {
	r.log, err = store.OpenLog(r.cfg.Log, r.cfg.Group, r.cfg.CacheBytes)
	if err != nil {
		return err
	}

	r.storage.Log = r.log
	r.log.SetCacheBudget(r.cfg.CacheBudget)
	if err := r.openStateMachine(); err != nil {
		return err
	}

	r.proposalOrigin = raftcore.Origin{Replica: r.log.Replica(), Start: r.cfg.Start}
	r.proposer.nextProposalSeq = r.cfg.FirstProposal
	r.raftCore, err = raftcore.New(raftcore.Config{
		Group:               r.cfg.Group,
		SelfID:              r.log.Replica(),
		Storage:             &r.storage,
		AppliedIndex:        r.appliedState.AppliedIndex,
		ElectionTicks:       r.cfg.ElectionTicks,
		Members:             r.appliedState.Members,
		MembershipTargetID:  r.appliedState.LastAssignmentID,
		IsReplicaInMetadata: r.cfg.Vouch,
		Counters:            r.cfg.Core,
		IsSnapshotReceived:  r.snapshotReceiver.isFullyReceived,
		EntryBytesMax: r.cfg.PayloadBytesMax +
			max(raftcore.EntryOverheadBytesMax(r.cfg.TurnMessagesMax),
				raftcore.EntryOverheadBytesMax(1)+partition.ReplacementOverheadMax),
		Limits: r.cfg.Raft,
	})
	return err
}

// shutdown fails all pending requests and releases the entry cache.
func (r *Replica) shutdown() {
	r.resetRecent()
	r.cfg.Status.watches.markStopped()
	for _, p := range r.components() {
		p.shutdown()
	}
	r.runCommandCallbacks()

	r.traces.failOpenSpans(ErrStopped)
	if r.log != nil {
		r.log.DropCache()
	}
}

func (r *Replica) reportUnreachable(n raftcore.NodeID) {
	for id, node := range r.appliedState.Members { // one member per node: the order does not matter
		if node == n {
			r.raftCore.ReportUnreachable(id)
		}
	}
}

// fail stops the replica from taking part in its Raft group, and leaves its durable state
// untouched.
func (r *Replica) fail(err error) {
	r.fatalErr = err
	r.cfg.Logger.Error("replica failed", "group", r.cfg.Group, "err", err)
	r.publishStatus()
}
