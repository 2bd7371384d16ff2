package node

import (
	"time"

	"github.com/multiraftd/multiraftd/node/internal/rollout"
	"github.com/multiraftd/multiraftd/raftcore"
)

// checkLostReplicasRebuilt returns an error while this node replaces a lost node whose replicas
// have not been rebuilt. Call it only while the node is ready.
func (h *sharedNodeState) checkLostReplicasRebuilt() error {
	return h.replacementTracker.Check(h.placementView)
}

func (h *sharedNodeState) placementView() *rollout.PlacementView {
	t := h.core.Table()
	v := &rollout.PlacementView{
		SelfID:       h.ID(),
		Joined:       h.self.Bootstrap == "",
		Meta:         t.Meta,
		IsUp:         h.core.Liveness().IsConfirmedAlive,
		ReplaceAfter: h.cfg.ReplaceAfter,
	}

	if replica, ok := t.Replica(raftcore.MetadataGroup); ok {
		if st := replica.Status.Load(); st != nil {
			v.MetadataVoters = st.Voters
			v.IsMetadataJoint = st.Joint
		}
	}
	return v
}

// rebuildLogInterval is the time between two log lines of a node that waits for a rebuild.
const rebuildLogInterval = 30 * time.Second

// rebuildWatcher logs why a replacement node is not caught up. It also makes a node pass the check
// soon after its start, so that a later failure of another node cannot fail its first probe.
type rebuildWatcher struct {
	*registration

	isDone              bool
	checkedAt, loggedAt time.Time
	waitingSince        time.Time
}

// poll runs the check at most once per election timeout, because it visits every Raft group.
func (w *rebuildWatcher) poll() {
	if w.isDone || time.Since(w.checkedAt) < w.cfg.ElectionTimeout || w.notReadyReason() != nil {
		return
	}

	w.checkedAt = time.Now()
	err := w.checkLostReplicasRebuilt()
	w.isDone = err == nil

	switch {
	case w.isDone && !w.loggedAt.IsZero():
		w.cfg.Logger.Info("this node no longer waits for lost replicas to be rebuilt", "node", w.self.NodeID,
			"waited", time.Since(w.waitingSince).Round(time.Second))
	case w.isDone:
	case w.waitingSince.IsZero():
		// A node that has just started may not have heard from every peer yet.
		w.waitingSince = w.checkedAt
	case time.Since(w.loggedAt) >= rebuildLogInterval:
		w.loggedAt = w.checkedAt
		w.cfg.Logger.Warn("/readyz/caught-up fails, so do not stop another node", "node", w.self.NodeID, "reason", err)
	}
}
