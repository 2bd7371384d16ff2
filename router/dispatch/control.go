package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/controller"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// startController spawns the Controller actor, which manages replica placement. Every node runs a
// Controller, but only the metadata leader's is active.
func (r *statusReporter) startController(ctx actor.Context) {
	if r.cfg.KnownSince > 0 {
		r.nodeStartedAtMillis = r.cfg.monotonicClock.SteadyMillis()
	}

	cfg := r.cfg.Controller
	cfg.Node, cfg.ElectionTicks, cfg.Logger = r.cfg.Replica.Node, r.electionTimeoutTicks(), r.cfg.Replica.Logger
	cfg.Findings = &r.cfg.Tables.Findings
	cfg.Counters = r.cfg.Replica.Counters
	cfg.LedPerReportMax = r.cfg.Limits.LedPerReportMax
	r.controller = ctx.SpawnPrefix(controller.Props(cfg, r.cfg.Props...), "controller")
}

// tickController sends the Controller a tick with this node's view of the cluster.
func (r *statusReporter) tickController(ctx actor.Context, live *Liveness) {
	if r.controller != nil {
		ctx.Send(r.controller, r.clusterView(live))
	}
}

// promptController sends the Controller this node's view of the cluster between two ticks.
func (r *statusReporter) promptController(ctx actor.Context) {
	if r.controller != nil {
		ctx.Send(r.controller, &controller.SetupRequest{View: r.clusterView(r.cfg.Tables.Liveness())})
	}
}

func (r *statusReporter) clusterView(live *Liveness) *controller.ClusterTick {
	w := &controller.ClusterTick{
		ClusterMetadata:       r.meta,
		TicksSinceLastMessage: live.ticksSinceLastMessage,
		DeadAfterTicks:        live.deadAfterTicks,
		StoppingNodes:         live.stoppingNodes,
		DemotedNodes:          live.demotedNodes,
		PossiblyDownNodes:     slices.Concat(live.unresponsiveNodes, live.recentlyRecoveredNodes),
		StoredClusterVersion:  r.cfg.Replica.VersionGate.Version(),
	}

	if r.meta.HasExpiringState() {
		w.MajorityClockTime = majorityClock{
			r.cfg.monotonicClock, r.cfg.Replica.Node, r.cfg.Tables,
		}.majorityAgreedTime(registeredNodeIDs(r.meta))
	}

	if h := r.replicasByGroup[raftcore.MetadataGroup]; h != nil {
		w.MetadataReplicaStatus = h.Status.Load()
		w.MetadataReplicaPID = h.PID
	}
	return w
}

// forwardLeaderTransfer forwards a leadership transfer request to the Raft group's current leader.
func (r *Router) forwardLeaderTransfer(ctx actor.Context, m *controller.LeaderTransferRequest) {
	if m.LeaderNode != r.cfg.Replica.Node {
		r.cfg.Sender.SendControl(m.LeaderNode, &raftv1.Control{
			Kind:           raftv1.Control_KIND_TRANSFER,
			GroupId:        uint64(m.Group),
			ReplicaId:      uint64(m.TargetReplica),
			Term:           m.Term,
			TransferReason: uint32(m.Reason),
		})
		return
	}

	if h, ok := r.replicasByGroup[m.Group]; ok {
		ctx.Send(h.PID, &actors.TransferLeadership{ToReplica: m.TargetReplica, Term: m.Term, Reason: m.Reason})
	}
}

// handleControlMessage handles a node-level control message from a peer.
//
// A peer may report that its replica of a Raft group is missing or has failed. Raft already treats
// such a replica as unreachable, so little action is needed. For a failed replica, the Router only
// wakes the local replica of that Raft group, which may be quiesced.
func (r *Router) handleControlMessage(ctx actor.Context, from raftcore.NodeID, c *raftv1.Control) {
	switch c.GetKind() {
	case raftv1.Control_KIND_GROUP_UNKNOWN:
		r.cfg.Counters.PeerGroupUnknown.Add(1)
	case raftv1.Control_KIND_ALIVE:
		r.liveness.handleHeartbeat(from, c)
	case raftv1.Control_KIND_STOPPING:
		r.liveness.handleHeartbeat(from, c)
		r.liveness.markStopping(from)
	case raftv1.Control_KIND_DISK_FULL:
		r.markPeerDiskFull(from)
	case raftv1.Control_KIND_DISK_FILLING:
		r.fillingDisks.mark(from, r.diskFullReportLifetimeTicks())
	case raftv1.Control_KIND_REPLICA_FAILED:
		r.cfg.Counters.PeerReplicaFailed.Add(1)
		r.logPeerReplicaFailure(from, raftcore.GroupID(c.GetGroupId()))
		r.wakeReplica(ctx, from, raftcore.GroupID(c.GetGroupId()))
	case raftv1.Control_KIND_QUIESCE:
		if h, ok := r.replicasByGroup[raftcore.GroupID(c.GetGroupId())]; ok {
			ctx.Send(h.PID, &actors.LeaderQuiesced{
				From:   from,
				Term:   c.GetTerm(),
				Commit: raftcore.Index(c.GetCommit()),
			})
		}
	case raftv1.Control_KIND_BEHIND:
		h, ok := r.replicasByGroup[raftcore.GroupID(c.GetGroupId())]
		if _, member := r.meta.Node(from); ok && member {
			ctx.Send(h.PID, &actors.FollowerLagNotice{Term: c.GetTerm(), Commit: raftcore.Index(c.GetCommit())})
		}
	case raftv1.Control_KIND_COMMIT_WANTED:
		h, ok := r.replicasByGroup[raftcore.GroupID(c.GetGroupId())]
		if _, member := r.meta.Node(from); ok && member {
			ctx.Send(h.PID, &actors.CommitUpdatesWanted{From: from, Follower: raftcore.ReplicaID(c.GetReplicaId())})
		}
	case raftv1.Control_KIND_WAKE:
		r.wakeReplica(ctx, from, raftcore.GroupID(c.GetGroupId()))
	case raftv1.Control_KIND_ASK_METADATA:
		r.metadataChecker.serveAppliedIndexQuery(ctx, from, c.GetQuestion())
	case raftv1.Control_KIND_METADATA:
		r.metadataChecker.handleResponse(c)
	case raftv1.Control_KIND_ASK_TERMS:
		r.quiescedReader.serveQuery(from, c)
	case raftv1.Control_KIND_TERMS:
		r.quiescedReader.handleResponse(ctx, from, c)
	case raftv1.Control_KIND_LEADS:
		r.cfg.Tables.Leaders.recordLeader(raftcore.GroupID(c.GetGroupId()), Leader{from, c.GetTerm()}, r.meta,
			announcedNodesOutsideISR(c)...)
		r.cfg.Tables.changed.Notify()
	case raftv1.Control_KIND_TRANSFER:
		if _, member := r.meta.Node(from); member {
			r.forwardLeaderTransfer(ctx, &controller.LeaderTransferRequest{
				LeaderNode:    r.cfg.Replica.Node,
				Group:         raftcore.GroupID(c.GetGroupId()),
				Term:          c.GetTerm(),
				TargetReplica: raftcore.ReplicaID(c.GetReplicaId()),
				Reason:        leadership.ReasonFromWire(c.GetTransferReason()),
			})
		}
	case raftv1.Control_KIND_TRANSFERRING:
		if h, ok := r.replicasByGroup[raftcore.GroupID(c.GetGroupId())]; ok {
			h.Status.RecordTransfer(c.GetTerm(), leadership.ReasonFromWire(c.GetTransferReason()))
		}
	}
}
