package controller

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const (
	// movesPerNodeMax limits the moves in which one node sends or receives a replica. It is also the
	// lowest limit for the whole cluster.
	movesPerNodeMax = 8
	// clusterMovesPerLiveNode makes the limit for the whole cluster grow with the cluster.
	clusterMovesPerLiveNode = 2
)

// moveSlots counts the replica moves in progress, and decides whether another may start. A Raft group
// without a leader and a stalled move are not counted, because they transfer no data.
//
// The argument reserved is the number of slots that the caller must leave to more urgent moves.
type moveSlots struct {
	movesInProgressCount, movesMax int
	movesByNode                    map[raftcore.NodeID]int
}

func (c *controller) newMoveSlots() moveSlots {
	liveNodes := 0
	for _, n := range c.latestClusterTick.ClusterMetadata.Nodes() {
		if c.isAlive(raftcore.NodeID(n.GetNodeId())) {
			liveNodes++
		}
	}

	return moveSlots{
		movesMax:    cmp.Or(c.cfg.Plan.TargetsOpen, max(movesPerNodeMax, clusterMovesPerLiveNode*liveNodes)),
		movesByNode: map[raftcore.NodeID]int{},
	}
}

func (s *moveSlots) isClusterBusy(reserved int) bool {
	return s.movesInProgressCount >= max(1, s.movesMax-reserved)
}

func (s *moveSlots) isAnyNodeBusy(nodes []raftcore.NodeID, reserved int) bool {
	return slices.ContainsFunc(nodes, func(n raftcore.NodeID) bool {
		return s.movesByNode[n] >= movesPerNodeMax-reserved
	})
}

func (s *moveSlots) take(nodes []raftcore.NodeID) {
	s.movesInProgressCount++
	for _, n := range nodes {
		s.movesByNode[n]++
	}
}

// copyingNodes returns the nodes that copy data when g moves to the nodes in next: the leader, and
// each node that gets a new replica.
func (c *controller) copyingNodes(g metadata.Group, next []raftcore.NodeID) []raftcore.NodeID {
	current := metadata.Target{Voters: g.Current}.Nodes()
	nodes := slices.DeleteFunc(slices.Clone(next), func(n raftcore.NodeID) bool {
		isRebuilt := slices.ContainsFunc(g.Open.Voters, func(m metadata.Member) bool {
			return m.Node == n && isRebuild(g, m)
		})
		return slices.Contains(current, n) && !isRebuilt
	})

	if report := c.leaderReport(g.ID); report != nil && !slices.Contains(nodes, report.leaderNode) {
		nodes = append(nodes, report.leaderNode)
	}
	return nodes
}
