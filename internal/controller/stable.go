package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A planning round visits every Raft group several times, and finds nothing to do in a stable
// cluster. The controller then plans only when the rebalancing plan is due for its refresh, which
// also picks up the changes in partition sizes and free disk space. Any other activity restores the
// full rate before the next regular round.

// canSkipPlanning reports whether the cluster is stable and no refresh is due. The cluster must have
// been stable for over a minute, because leader balancing waits that long after some events.
func (c *controller) canSkipPlanning() bool {
	isStable := c.nowTicks-c.lastActivityTick > c.cfg.MinuteTicks+c.cfg.ElectionTicks
	return isStable && c.nowTicks < c.rebalancing.nextPlanTick
}

// republishRebalanceWait updates the only result of a round that changes in a stable cluster.
func (c *controller) republishRebalanceWait() {
	if c.cfg.Board == nil {
		return
	}

	if last := c.cfg.Board.Rebalancing.Load(); last != nil && last.WaitTicks != c.ticksUntilRebalanceAllowed() {
		status := *last
		status.WaitTicks = c.ticksUntilRebalanceAllowed()
		c.publishRebalanceStatus(&status)
	}
}

func (c *controller) recordActivityIf(isActive bool) {
	if isActive {
		c.lastActivityTick = c.nowTicks
	}
}

// changesMetadata reports whether the metadata or the voters of its Raft group differ from those of
// the previous tick, which may be nil. w must be from a tick on the metadata leader.
func (w *ClusterTick) changesMetadata(previous *ClusterTick) bool {
	return previous == nil || previous.MetadataReplicaStatus == nil || w.ClusterMetadata != previous.ClusterMetadata ||
		w.MetadataReplicaStatus.Joint ||
		!slices.Equal(w.MetadataReplicaStatus.Voters, previous.MetadataReplicaStatus.Voters)
}

// hasUnstableNode reports whether a node is unavailable or draining, or reports anything that the
// controller may have to act on.
func (c *controller) hasUnstableNode() bool {
	w := c.latestClusterTick
	if len(w.StoppingNodes) > 0 || len(w.PossiblyDownNodes) > 0 {
		return true
	}

	return slices.ContainsFunc(w.ClusterMetadata.Nodes(), func(n *metav1.Node) bool {
		id := raftcore.NodeID(n.GetNodeId())
		rep := c.recentNodeReport(id)
		return rep == nil || !c.isAlive(id) || n.GetState() == metav1.NodeState_NODE_STATE_DRAINING ||
			rep.GetDiskFull() || rep.GetDiskStalled() || len(rep.GetDeleted()) > 0
	})
}

// hasPendingWork reports whether the controller has a repair, a move, a purge or an upgrade ahead.
func (c *controller) hasPendingWork() bool {
	w := c.latestClusterTick
	known, _ := w.ClusterMetadata.KnownByAll()

	return len(c.failedReplicas) > 0 || len(c.corruptReplicas) > 0 ||
		len(c.space.reservations) > 0 || len(c.rebalancing.plannedMoves) > 0 ||
		c.ticksUntilRebalanceAllowed() == 1 || // the voters of the metadata Raft group may move next
		len(w.ClusterMetadata.Deleted()) > 0 ||
		max(known, w.StoredClusterVersion) > w.ClusterMetadata.Version()
}

// isStableSince reports whether a Raft group has no lagging replica, and has the same leader and
// voters as in an earlier report, which may be nil.
func (n *groupLeaderReport) isStableSince(before *groupLeaderReport) bool {
	return before != nil && n.GetTerm() == before.GetTerm() && n.leaderNode == before.leaderNode &&
		len(n.GetLagging()) == 0 && len(before.GetLagging()) == 0 && len(n.GetSnapshotRefusals()) == 0 &&
		slices.Equal(n.GetConfState().GetVoters(), before.GetConfState().GetVoters())
}

// isEmpty reports whether the round has found nothing to do, to wait for or to warn of.
func (p *planningRound) isEmpty() bool {
	return len(p.metadataCommands) == 0 && len(p.leaderTransfers) == 0 && len(p.healthFindings) == 0 &&
		!p.hasMovingGroup
}
