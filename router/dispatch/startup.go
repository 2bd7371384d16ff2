package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// AdvanceStartup takes the steps of the node's startup that would otherwise wait for a tick. A node
// calls it frequently until it is ready. It does not advance the clock, so it shortens no timeout.
func (c *Core) AdvanceStartup() { c.system.Root.Send(c.routerPID, advanceStartupMsg{}) }

func (r *Router) advanceStartup(ctx actor.Context) {
	h := r.replicasByGroup[raftcore.MetadataGroup]
	if h == nil {
		return
	}
	if !h.knowsLeaderOrHasFailed() {
		// The first voter campaigns when it is woken.
		if st := h.Status.Load(); st != nil && len(st.Voters) > 0 && st.Voters[0] != r.cfg.Replica.Node {
			r.sendWake(st.Voters[0], raftcore.MetadataGroup)
		}
		return
	}

	r.metadataChecker.tick(ctx)

	// Reports and announcements grow with the partitions, so only a new cluster sends extra ones.
	if !r.meta.HasNoTopics() {
		return
	}
	if r.liveness.currentTick == 0 {
		r.publishLiveness(ctx)
	}

	r.statusReporter.promptController(ctx)
	r.statusReporter.sendReport(ctx, false)
	r.leaderAnnouncer.announceLeaderships(false)
	r.liveness.sendHeartbeats() // they carry the clock readings that leaders need
}

// creationWakeUpsMax limits the replicas in creation that wake the first replica of their Raft group.
// A topic with thousands of partitions would otherwise fill the queue of control messages.
const creationWakeUpsMax = 64

// nodeToWakeAfterCreation returns the node to notify once the local replica of the new Raft group g
// has started, or 0. The first replica's vote request usually arrives before that, and the first
// replica would not repeat it until its next tick.
func (b *replicaReconciler) nodeToWakeAfterCreation(g metadata.Group) raftcore.NodeID {
	first := g.Replicas[0].Node
	if first == b.cfg.Replica.Node || g.Moving || len(b.groupsBeingCreated) >= creationWakeUpsMax {
		return 0
	}
	return first
}

func (r *routerState) sendWake(to raftcore.NodeID, g raftcore.GroupID) {
	r.cfg.Sender.SendControl(to, &raftv1.Control{Kind: raftv1.Control_KIND_WAKE, GroupId: uint64(g)})
}
