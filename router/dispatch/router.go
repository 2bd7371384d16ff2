package dispatch

import (
	"errors"
	"fmt"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Router is the actor that routes messages to replicas. Its components share one routerState.
type Router struct {
	routerState
	liveness         livenessTracker
	replicaThrottler replicaThrottler
	reconciler       replicaReconciler
	statusReporter   statusReporter
	metadataChecker  metadataFreshnessChecker
	leaderAnnouncer  leaderAnnouncer
	quiescedReader   quiescedReader

	stopping      bool   // the Router's child actors are being stopped
	messageLosses uint64 // the latest result of Config.MessageLosses

	// inboundByGroup and frameParts are scratch space for splitting a peer's messages by Raft
	// group. frameParts is in the order in which the Raft groups first appear in the frame.
	inboundByGroup map[raftcore.GroupID]*actors.InboundMessages
	frameParts     []framePart
}

func newRouter(cfg Config) *Router {
	r := &Router{inboundByGroup: map[raftcore.GroupID]*actors.InboundMessages{}}
	r.routerState = routerState{
		cfg:                     cfg,
		meta:                    metadata.EmptyState(),
		replicasByGroup:         map[raftcore.GroupID]*ReplicaHandle{},
		replicasByPID:           map[string]*ReplicaHandle{},
		diskFullReportTicksLeft: map[raftcore.NodeID]int{},
		unconfirmedDeletions:    r.reconciler.unconfirmedDeletions,
		replicaStatusCache:      replicaStatusCache{statusChanges: &actors.Changes{}, needsRebuild: true},
	}

	r.liveness = newLivenessTracker(&r.routerState, &r.replicaThrottler)
	r.replicaThrottler = replicaThrottler{routerState: &r.routerState, liveness: &r.liveness}
	r.reconciler = replicaReconciler{
		routerState:           &r.routerState,
		replicaThrottler:      &r.replicaThrottler,
		groupsBeingCreated:    map[raftcore.GroupID]bool{},
		tombstones:            tombstones{lastDeleted: map[raftcore.GroupID]raftcore.ReplicaID{}},
		pendingRemovals:       map[raftcore.GroupID]*pendingRemoval{},
		deletedTopicReplicas:  map[raftcore.GroupID]deletedTopicReplica{},
		restartsAfterUndelete: map[raftcore.GroupID]uint64{},
	}

	r.statusReporter = statusReporter{routerState: &r.routerState, liveness: &r.liveness}
	r.metadataChecker = newMetadataFreshnessChecker(&r.routerState, &r.liveness)
	r.quiescedReader = newQuiescedReader(&r.routerState)
	r.leaderAnnouncer = leaderAnnouncer{
		routerState: &r.routerState,
		liveness:    &r.liveness,
		rotations:   map[raftcore.NodeID]*announcementRotation{},
	}
	return r
}

// RouterProps returns the protoactor Props for spawning the Router. The Router spawns the
// LogWriter, the Responder, the Clock and the replicas as its children.
//
// A replica that panics is stopped permanently and marked as failed. A panic in the Router shuts
// down the node, because a restarted Router would spawn duplicates of the running replicas.
func RouterProps(cfg Config) *actor.Props {
	r := newRouter(cfg)
	opts := append([]actor.PropsOption{
		actor.WithSupervisor(actors.NewStopAndReportSupervisor(r.handleChildPanic)),
		actor.WithGuardian(actors.NewStopAndReportSupervisor(r.handleRouterPanic)),
	}, cfg.Props...)
	return actor.PropsFromProducer(func() actor.Actor { return r }, opts...)
}

// Receive implements actor.Actor.
func (r *Router) Receive(ctx actor.Context) {
	if r.stopping {
		r.receiveWhileStopping(ctx.Message())
		return
	}

	switch m := ctx.Message().(type) {
	case *DispatchBatch:
		r.deliverToReplicas(ctx, m.Items)
	case *InboundFrame:
		r.handleFrame(ctx, m)
	case *actors.ClockTick:
		r.tick(ctx, m)
	case *controller.LeaderTransferRequest:
		r.forwardLeaderTransfer(ctx, m)
	case *controller.SpaceRequest:
		r.statusReporter.forwardSpaceRequest(ctx, m)
	case *controller.UpgradeClusterVersionRequest:
		r.raiseClusterVersion(ctx, m)
	case *AppendsDropped:
		r.handleDroppedAppends(ctx, m)
	case *PeerProcessExited:
		r.liveness.handleNodeExit(ctx, m.Node)
	case *MetadataApplied:
		r.reconciler.handleMetadataApplied(ctx, m.State)
	case advanceStartupMsg:
		r.advanceStartup(ctx)
	case announceShutdownMsg:
		r.liveness.markStopping(r.cfg.Replica.Node)
	case publishRoutingTableMsg:
		r.publishRoutingTable()
	case *topicSettingsCheckRequest:
		r.metadataChecker.requestsAwaitingNextQuery = append(r.metadataChecker.requestsAwaitingNextQuery, *m)
	case *raftv1.Control:
		// A bare Control message is the response to a metadata query that this node, as the
		// metadata leader, sent to itself.
		r.metadataChecker.handleResponse(m)
	case metadataCaughtUpMsg:
		r.metadataChecker.completeQuery(ctx, m.queryID)
	case *replicaCreatedMsg:
		r.reconciler.handleReplicaCreated(ctx, m)
	case *stoppedReplicaFlushedMsg:
		r.reconciler.handleStoppedReplicaFlushed(ctx, m)
	case *tombstoneSyncedMsg:
		r.reconciler.handleTombstoneSynced(ctx, m)
	case *corruptionDetectedMsg:
		r.reconciler.handleCorruption(ctx, m.CorruptionError)
	case *actors.CompactionJob:
		r.sendToLogCleaner(ctx, m)
	case *actors.RepairStatus:
		r.reconciler.handleRepairStatus(ctx, m)
	case *corruptionMarkSyncedMsg:
		r.reconciler.handleCorruptionMarkSynced(m.Mark)
	case *actor.Terminated:
		ctx.Send(r.clockActor, &actors.UnsubscribeTicks{PID: m.Who})
		if h, ok := r.replicasByPID[m.Who.Id]; ok {
			r.reconciler.handleReplicaStopped(ctx, h)
		}
	case *actor.Started:
		r.start(ctx)
	case *actor.Stopping:
		r.stopping = true
		r.quiescedReader.failReads()
	}
}

// receiveWhileStopping rejects the messages that arrive while the Router's children stop. It must
// not spawn a replica, because protoactor would wait forever for the new child to stop. A replica
// whose creation was in progress is loaded from the store at the next start.
func (r *Router) receiveWhileStopping(msg any) {
	if _, last := msg.(*actor.Stopped); last {
		r.cfg.onActorsStopped()
		return
	}
	failUndeliveredRequests(msg)
}

func (r *Router) start(ctx actor.Context) {
	responderOptions := slices.Concat(r.cfg.Props, r.cfg.ResponderProps)
	responder := ctx.SpawnPrefix(actors.ResponderProps(r.cfg.Writer, responderOptions...), "responder")
	writerOptions := slices.Concat(r.cfg.Props, r.cfg.WriterProps)
	r.logWriter = ctx.SpawnPrefix(actors.LogWriterProps(r.cfg.Writer, responder, writerOptions...), "log")
	r.clockActor = ctx.SpawnPrefix(actors.ClockProps(r.cfg.Replica.Backlog, r.cfg.Props...), "clock")
	r.statusReporter.startController(ctx)

	stored, marks, parked, err := r.loadStoredReplicas()
	if err != nil {
		r.cfg.Writer.OnFailure(fmt.Errorf("listing the stored Raft groups: %w", err))
		return
	}

	for _, g := range stored {
		i := slices.IndexFunc(marks, func(m store.Mark) bool { return m.Group == g.Group && m.Replica == g.Replica })
		if g.IsTombstone && i >= 0 {
			r.reconciler.addCorruptReplica(ctx, marks[i])
			continue
		}
		if g.IsTombstone {
			r.reconciler.tombstones.add(g.Group, g.Replica)
			continue
		}
		if parked[g.Group] {
			r.reconciler.deletedTopicReplicas[g.Group] = deletedTopicReplica{g.Replica, true}
			continue
		}

		h := r.reconciler.spawnReplica(ctx, g.Group, g.Replica, false)
		if g.Group == raftcore.MetadataGroup {
			r.replicaThrottler.startTickingReplica(ctx, h)
			continue
		}

		r.replicaThrottler.startupQueue.waitingToCampaign = append(r.replicaThrottler.startupQueue.waitingToCampaign,
			startingReplica{h, 0})
	}

	r.publishRoutingTable()
}

func (r *Router) loadStoredReplicas() (
	groups []store.StoredReplica, marks []store.Mark, parked map[raftcore.GroupID]bool, err error,
) {
	v, err := r.cfg.Replica.Log.View()
	if err != nil {
		return nil, nil, nil, err
	}
	groups, errGroups := store.LoadReplicas(v)
	marks, errMarks := store.LoadCorruptMarks(v)
	parked, errParked := loadDeletedTopicRaftGroups(v)
	return groups, marks, parked, errors.Join(errGroups, errMarks, errParked, v.Close())
}

// handleChildPanic handles a panic in one of the Router's child actors. A replica that violated an
// invariant is marked as failed, and the other replicas keep running.
func (r *Router) handleChildPanic(child *actor.PID, reason any) {
	if r.statusReporter.controller != nil && child.Id == r.statusReporter.controller.Id {
		r.statusReporter.controller = nil
		r.cfg.Replica.Logger.Error("the controller failed", "reason", reason)
		return
	}

	h, ok := r.replicasByPID[child.Id]
	if !ok {
		// The child is neither a replica nor the Controller. The node cannot run without it.
		r.cfg.Writer.OnFailure(fmt.Errorf("actor %s failed: %v", child.Id, reason))
		return
	}

	err, _ := reason.(error)
	switch d := store.AsCorruptionError(h.Group, err); {
	case d != nil && d.Group == 0: // corruption of data that all Raft groups share
		r.cfg.Writer.OnFailure(d)
	case d != nil && r.reconciler.suspendForRepair(h, d):
	case d != nil:
		r.reconciler.recordCorruptReplica(h, d)
	default:
		r.cfg.Counters.ReplicasFailed.Add(1)
		r.cfg.Replica.Logger.Error("replica failed", "group", h.Group, "reason", reason)
	}

	if s := h.Status.Load(); s != nil {
		r.notifyPeersOfReplicaFailure(s)
	}
	h.Status.Fail(h.Group, h.Replica, r.cfg.Replica.Node, fmt.Sprint(reason))
}

// handleRouterPanic handles a panic of the Router itself.
func (r *Router) handleRouterPanic(_ *actor.PID, reason any) {
	r.cfg.Writer.OnFailure(fmt.Errorf("the message router of this node panicked: %v", reason))
}
