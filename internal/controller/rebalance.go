package controller

import (
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
)

// movesReservedForReplacement is the number of concurrent moves that automatic moves leave free, so
// that they cannot delay the replacement of a failed node.
const movesReservedForReplacement = 2

// replanElectionTimeouts is how long a plan of automatic moves is used before it is made again.
const replanElectionTimeouts = 5

// rebalancePlanner starts the moves that package rebalance plans.
type rebalancePlanner struct {
	*sharedPlannerState

	runningMoves    []rebalance.Move // automatic moves in progress
	rebalanceStatus *rebalance.Status
}

// automaticMovesAllowed reports whether rebalancing is on and the nodes have been stable for long
// enough.
func (s *sharedPlannerState) automaticMovesAllowed() bool {
	c := s.controller
	return metadata.RebalancingEnabled(s.clusterMetadata) && c.ticksUntilStable() == 0 && len(c.brieflyUnreachableNodes()) == 0
}

// planAutomaticMoves keeps the plan current and starts its next moves. It plans even while
// rebalancing is off, so that an operator can see what turning it on would do.
func (r *rebalancePlanner) planAutomaticMoves() {
	c, state := r.controller, &r.controller.rebalancing
	if !r.clusterMetadata.Version().Has(raftcore.FeatureRebalancing) {
		return
	}
	c.recordFinishedMoves(r.runningMoves)
	// The plan must not overlap with moves that this round has proposed for other reasons.
	if !slices.ContainsFunc(r.metadataCommands, changesTarget) {
		if c.nowTicks >= state.nextPlanTick {
			state.planned = rebalance.Plan(r.racks, r.describeNodes(), r.describeGroups())
			state.nextPlanTick = c.nowTicks + replanElectionTimeouts*c.cfg.ElectionTicks
			state.balanced = state.balanced || len(state.planned)+len(r.runningMoves) == 0
		}
		if r.automaticMovesAllowed() {
			r.startPlannedMoves()
		}
	}
	r.rebalanceStatus = &rebalance.Status{
		WaitTicks: c.ticksUntilStable(), WaitingFor: c.brieflyUnreachableNodes(), Running: r.runningMoves, Planned: state.planned,
		CompletedMoves: state.completedMoves, CompletedBytes: state.completedBytes,
	}
}

func changesTarget(c *metav1.Command) bool {
	return c.GetSetTarget() != nil || c.GetReplaceReplica() != nil
}

// describeNodes returns the nodes that are neither down nor draining.
func (r *rebalancePlanner) describeNodes() (nodes []rebalance.Node) {
	c := r.controller
	arriving, leaving := map[raftcore.NodeID]uint64{}, map[raftcore.NodeID]uint64{}
	for _, m := range r.runningMoves {
		arriving[m.To] += m.Bytes
		leaving[m.From] += m.Bytes
	}
	for _, m := range c.rebalancing.recentMoves {
		leaving[m.From] += m.Bytes
	}
	for _, n := range c.rebalancing.nodes {
		if n.down || n.draining {
			continue
		}
		node := rebalance.Node{ID: n.id, LeavingBytes: leaving[n.id], RefusesReplicas: true}
		if latest := c.nodeReports[n.id]; latest != nil {
			rep := latest.report
			node.DiskBytes, node.RefusesReplicas = rep.GetDiskBytes(), rep.GetDiskFull() || rep.GetDiskStalled()
			node.UsedBytes = rep.GetDiskBytes() - min(rep.GetDiskBytes(), rep.GetDiskFreeBytes()) + arriving[n.id]
		}
		nodes = append(nodes, node)
	}
	return nodes
}

func (r *rebalancePlanner) describeGroups() (groups []rebalance.Group) {
	r.clusterMetadata.Groups(func(g metadata.Group) bool {
		fixed := g.Pinned || g.Moving && !g.Open.Automatic() || !g.Moving && !r.isReadyToMove(g)
		groups = append(groups, rebalance.Group{ID: g.ID, Nodes: g.DesiredNodes(), Bytes: r.controller.replicaBytes(g.ID), Fixed: fixed})
		return true
	})
	return groups
}

// isReadyToMove reports whether a group has a leader and its full number of healthy replicas.
func (r *rebalancePlanner) isReadyToMove(g metadata.Group) bool {
	c, report := r.controller, r.controller.leaderReport(g.ID)
	if report == nil || len(report.GetLagging()) > 0 || g.Copies() != len(g.Current) {
		return false
	}
	return !slices.ContainsFunc(g.Current, func(m metadata.Member) bool {
		_, failed := c.failedReplicas[replicaKey{g.ID, m.ID}]
		_, corrupt := c.corruptReplicas[replicaKey{g.ID, m.ID}]
		return failed || corrupt
	})
}

// startPlannedMoves starts planned moves until the limit on concurrent moves is reached. The moves
// of one group start in their planned order.
func (r *rebalancePlanner) startPlannedMoves() {
	limits, state := r.controller.cfg.Plan, &r.controller.rebalancing
	var waiting []rebalance.Move
	visited := map[raftcore.GroupID]bool{}
	for i, m := range state.planned {
		if r.movesInProgress >= max(1, limits.TargetsOpen-movesReservedForReplacement) || len(r.metadataCommands) >= limits.Commands {
			waiting = append(waiting, state.planned[i:]...)
			break
		}
		if visited[m.Group] || !r.startMove(m) {
			waiting = append(waiting, m)
		}
		visited[m.Group] = true
	}
	state.planned = waiting
}

// startMove proposes a planned move, and reports whether it did. The cluster may have changed since
// the plan was made, so it checks that the move is still possible and still an improvement.
func (r *rebalancePlanner) startMove(m rebalance.Move) bool {
	g, exists := r.clusterMetadata.Group(m.Group)
	if !exists || g.Moving || g.Pinned || !r.isReadyToMove(g) {
		return false
	}
	nodes := g.DesiredNodes()
	to, _ := r.clusterMetadata.Node(m.To)
	at, gain := slices.Index(nodes, m.From), r.racks.SpreadGain(nodes, m.From, m.To)
	switch {
	case at < 0, slices.Contains(nodes, m.To), !r.acceptsReplicas(to), r.hasPendingReplicaDeletion(m.To, g.ID), gain < 0,
		m.Reason == metav1.MoveReason_MOVE_REASON_RACK && gain == 0,
		m.Reason == metav1.MoveReason_MOVE_REASON_REPLICA_COUNT && r.replicasPerNode[m.From]-r.replicasPerNode[m.To] < 2:
		return false
	}
	nodes[at] = m.To
	r.setTargetReplicas(g.ID, nodes, false).Reason = m.Reason
	r.movesInProgress++
	r.replicasPerNode[m.From]--
	r.replicasPerNode[m.To]++
	r.runningMoves = append(r.runningMoves, m)
	r.controller.rebalancing.recordStartedMove(m)
	return true
}

// cancelStalledAutomaticMove cancels an automatic move whose destination is down or out of disk
// space, and reports whether it did. Such a move would otherwise count toward the limit on
// concurrent moves indefinitely. A move whose new replica already votes is not canceled.
func (r *rebalancePlanner) cancelStalledAutomaticMove(g metadata.Group) bool {
	c, report := r.controller, r.controller.leaderReport(g.ID)
	if !g.Open.Automatic() || report == nil {
		return false
	}
	added := missingFrom(g.Current, g.Open.Voters)
	if !c.isDown(added.Node) && !c.recentNodeReport(added.Node).GetDiskFull() || slices.Contains(report.GetConfState().GetVoters(), uint64(added.ID)) {
		return false
	}
	var original []raftcore.NodeID
	for _, m := range g.Current {
		if c.evictionReason(g.ID, m) != "" {
			return false
		}
		original = append(original, m.Node)
	}
	r.setTargetReplicas(g.ID, original, true).ExpectedTargetId = g.Open.ID // an operator may have overridden the move
	return true
}

// describeAutomaticMove returns the automatic move that is in progress for a group.
func (c *controller) describeAutomaticMove(g metadata.Group) rebalance.Move {
	return rebalance.Move{
		Group: g.ID, From: missingFrom(g.Open.Voters, g.Current).Node, To: missingFrom(g.Current, g.Open.Voters).Node,
		Bytes: c.replicaBytes(g.ID), Reason: g.Open.Reason,
	}
}

// missingFrom returns the first of members that is not in set, or the zero Member.
func missingFrom(set, members []metadata.Member) metadata.Member {
	for _, m := range members {
		if !slices.Contains(set, m) {
			return m
		}
	}
	return metadata.Member{}
}

// replicaBytes returns the last reported size of a group's records, or 0.
func (c *controller) replicaBytes(g raftcore.GroupID) uint64 {
	if report := c.leaderReports[g]; report != nil {
		return report.GetBytes()
	}
	return 0
}

// recordFinishedMoves counts the automatic moves that have reached their destination since the last
// planning round.
func (c *controller) recordFinishedMoves(running []rebalance.Move) {
	state := &c.rebalancing
	stillRunning := make(map[raftcore.GroupID]rebalance.Move, len(running))
	for _, m := range running {
		stillRunning[m.Group] = m
	}
	for _, id := range slices.Sorted(maps.Keys(state.running)) {
		m := state.running[id]
		if _, ok := stillRunning[id]; ok {
			continue
		}
		if g, _ := c.latestClusterTick.ClusterMetadata.Group(id); slices.Contains(g.DesiredNodes(), m.To) {
			state.completedMoves, state.completedBytes = state.completedMoves+1, state.completedBytes+m.Bytes
			state.recentMoves = append(state.recentMoves, completedMove{m, c.nowTicks})
		}
	}
	state.running = stillRunning
	state.recentMoves = slices.DeleteFunc(state.recentMoves, func(m completedMove) bool { return c.nowTicks-m.completedTick >= c.cfg.RebalanceAfterTicks })
}
