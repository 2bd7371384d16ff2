package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Quiesced Raft groups send no heartbeats, so the Router detects node failures for them (invariant
// 31 in docs/internals/invariants.md). It suspects a node that has restarted, has been silent for
// an election timeout, or refuses connections (handleNodeExit).
//
// While a follower's node is silent, the leader does not wait for that follower to catch up. The
// Router notifies the leader when the node comes back.
//
// If a local replica fails, the node announces that to its peers repeatedly. The other members of a
// quiesced Raft group would not notice the failure otherwise.

// notifyNodeMayBeDown notifies every replica that node n may have failed.
func (h *livenessTracker) notifyNodeMayBeDown(ctx actor.Context, n raftcore.NodeID) {
	h.replicaThrottler.notifyAllReplicas(ctx, n, func(after int) any {
		return &actors.NodeSuspectedDown{Node: n, CampaignAfterTicks: after}
	})
}

// handlePeerActivity records that a cluster member has sent messages. It notifies the replicas if
// that node has restarted or was silent for an election timeout.
func (h *livenessTracker) handlePeerActivity(ctx actor.Context, from raftcore.NodeID, restartCount uint64) {
	restarted, silence := h.recordPeerActivity(from, restartCount)
	if restarted {
		h.notifyNodeMayBeDown(ctx, from)
	}
	if silence >= h.electionTimeoutTicks() {
		h.replicaThrottler.notifyAllReplicas(ctx, from, func(int) any { return &actors.NodeReachable{Node: from} })
	}
}

// isPresumedDown reports whether node n has been silent for an election timeout, as of the latest
// tick. It is safe to call from a replica's goroutine.
func (r *routerState) isPresumedDown(n raftcore.NodeID) bool {
	silence, known := r.cfg.Tables.Liveness().Silence(n)
	return known && silence >= r.electionTimeoutTicks()
}

// isStopping reports whether node n is about to stop. It is safe to call from a replica's
// goroutine.
func (r *routerState) isStopping(n raftcore.NodeID) bool { return r.cfg.Tables.Liveness().Leaving(n) }

// isUnresponsive reports whether node n may be down, and so must not receive leadership. It is safe
// to call from a replica's goroutine.
func (r *routerState) isUnresponsive(n raftcore.NodeID) bool {
	return r.cfg.Tables.Liveness().isUnresponsive(n)
}

// wakeReplica wakes the quiesced replica of Raft group g at a peer's request. It ignores peers that
// are not cluster members.
func (r *routerState) wakeReplica(ctx actor.Context, from raftcore.NodeID, g raftcore.GroupID) {
	h, ok := r.replicasByGroup[g]

	// The nodes of a new cluster cannot register until the metadata Raft group has a leader.
	if _, member := r.meta.Node(from); ok && (member || g == raftcore.MetadataGroup) {
		ctx.Send(h.PID, &actors.WakeReplica{})
	}
}

// announceFailedReplicas notifies the peers of each local replica that has failed. It repeats this
// once per election timeout.
func (h *livenessTracker) announceFailedReplicas() {
	if h.currentTick%h.electionTimeoutTicks() != 0 {
		return
	}
	for _, failed := range h.refreshReplicaStatusCache().failedReplicas {
		h.notifyPeersOfReplicaFailure(failed.Status.Load())
	}
}

func (r *routerState) notifyPeersOfReplicaFailure(s *actors.Status) {
	for _, n := range s.Voters {
		if n != r.cfg.Replica.Node {
			r.cfg.Sender.SendControl(n, &raftv1.Control{
				Kind:      raftv1.Control_KIND_REPLICA_FAILED,
				GroupId:   uint64(s.Group),
				ReplicaId: uint64(s.Replica),
			})
		}
	}
}
