package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Quiesced groups do not monitor their members, so the Router monitors nodes on their behalf
// (invariant 31 in docs/invariants.md). It suspects a node that has been silent for an election
// timeout, has restarted, or has dropped its connections and refuses new ones (handleNodeGone).
// Leaders do not wait for followers on silent nodes, and are notified when such a node returns. A
// node with a failed replica announces the failure repeatedly, because a quiesced group would never
// notice it.

// suspectNode notifies every replica that node n may have failed.
func (h *livenessTracker) suspectNode(ctx actor.Context, n raftcore.NodeID) {
	h.pacer.notifyAll(ctx, n, func(after int) any { return &actors.SuspectNode{Node: n, CampaignAfterTicks: after} })
}

// handleFrame records a frame from a cluster member, and notifies the replicas if that node has
// restarted or returned from silence.
func (h *livenessTracker) handleFrame(ctx actor.Context, from raftcore.NodeID, start uint64) {
	restarted, silence := h.recordFrame(from, start)
	if restarted {
		h.suspectNode(ctx, from)
	}
	if silence >= h.electionTicks() {
		h.pacer.notifyAll(ctx, from, func(int) any { return &actors.NodeBack{Node: from} })
	}
}

// isGone reports whether node n had been silent for an election timeout at the latest tick. It is
// safe to call from a replica's goroutine.
func (r *routerState) isGone(n raftcore.NodeID) bool {
	silence, known := r.cfg.Tables.Liveness().Silence(n)
	return known && silence >= r.electionTicks()
}

// isLeaving reports whether node n is about to stop. It is safe to call from a replica's goroutine.
func (r *routerState) isLeaving(n raftcore.NodeID) bool { return r.cfg.Tables.Liveness().Leaving(n) }

// isSilent reports whether node n may be down, and so must not receive leadership. It is safe to
// call from a replica's goroutine.
func (r *routerState) isSilent(n raftcore.NodeID) bool { return r.cfg.Tables.Liveness().isSilent(n) }

func (r *routerState) hasReturned(n raftcore.NodeID) bool {
	return r.cfg.Tables.Liveness().hasReturned(n)
}

// wake wakes the replica of g at a peer's request, if the peer is a cluster member.
func (r *routerState) wake(ctx actor.Context, from raftcore.NodeID, g raftcore.GroupID) {
	h, ok := r.groups[g]
	if _, member := r.meta.Node(from); ok && member {
		ctx.Send(h.PID, &actors.Wake{})
	}
}

// announceFailedReplicas repeats the announcement of each failed local replica once per election
// timeout.
func (h *livenessTracker) announceFailedReplicas() {
	if h.nowTicks%h.electionTicks() != 0 {
		return
	}
	for _, failed := range h.summarize().failed {
		h.sendReplicaFailed(failed.Board.Load())
	}
}

func (r *routerState) sendReplicaFailed(s *actors.Status) {
	for _, n := range s.Voters {
		if n != r.cfg.Replica.Node {
			r.cfg.Sender.SendControl(n, &raftv1.Control{Kind: raftv1.Control_KIND_REPLICA_FAILED, GroupId: uint64(s.Group), ReplicaId: uint64(s.Replica)})
		}
	}
}
