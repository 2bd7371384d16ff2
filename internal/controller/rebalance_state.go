package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
)

const rebalanceAfterMinutesDefault = 5

// nodeDownAfterElectionTimeouts is how many election timeouts a node must be unreachable before
// rebalancing treats it as down. A node that goes down restarts the waiting period before automatic
// replica moves.
//
// A shorter outage only delays the next move. If it restarted the waiting period too, a busy
// cluster would never be rebalanced.
const nodeDownAfterElectionTimeouts = 10

// rebalanceState holds the controller's in-memory state for automatic replica moves. A new
// controller starts with an empty state, so it restarts the waiting period during which no node may
// join, restart or go down.
type rebalanceState struct {
	nodes              []nodeCondition // sorted by ID
	lastNodeChangeTick int             // tick at which the nodes field last changed

	// plannedMoves lists the replica moves that have not started yet. The slice is never modified
	// in place, only replaced.
	plannedMoves []rebalance.Move
	nextPlanTick int
	runningMoves map[raftcore.GroupID]rebalance.Move
	// recentMoves lists the completed replica moves whose source node may not have freed the
	// replica's disk space yet.
	recentMoves []completedMove

	// isBalanced is true if a rebalancing plan found nothing to move, and no move has started
	// since.
	isBalanced         bool
	completedMoveCount int
	movedBytes         uint64
}

// nodeCondition holds the properties of a node that must stay unchanged for a while before
// rebalancing starts. Without that wait, a rolling restart or a flapping zone would move data back
// and forth.
type nodeCondition struct {
	id                raftcore.NodeID
	rack              string
	processStartCount uint64
	draining, down    bool
}

type completedMove struct {
	rebalance.Move
	completedTick int
}

func (s *rebalanceState) recordStartedMove(m rebalance.Move) {
	if s.isBalanced {
		s.isBalanced, s.completedMoveCount, s.movedBytes = false, 0, 0
	}
	s.runningMoves[m.Group] = m
}

// trackNodeChanges detects whether a node has joined, left, restarted, gone down, come back, or
// changed its rack or drain state since the last tick. Such a change restarts the waiting period
// before automatic replica moves.
func (c *controller) trackNodeChanges() {
	var nodes []nodeCondition
	for _, n := range c.latestClusterTick.ClusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		nodes = append(nodes, nodeCondition{id, n.GetRack(), n.GetStartNumber(), n.GetState() == metav1.NodeState_NODE_STATE_DRAINING, c.isDown(id)})
	}
	if s := &c.rebalancing; !slices.Equal(nodes, s.nodes) {
		s.nodes, s.lastNodeChangeTick, s.nextPlanTick = nodes, c.nowTicks, c.nowTicks
	}
}

func (c *controller) isDown(n raftcore.NodeID) bool {
	return n != c.cfg.Node && c.latestClusterTick.TicksSinceLastMessage[n] >= nodeDownAfterElectionTimeouts*c.cfg.ElectionTicks
}

func (c *controller) ticksUntilRebalanceAllowed() int {
	return max(0, c.rebalancing.lastNodeChangeTick+c.cfg.RebalanceAfterTicks-c.nowTicks)
}

// brieflyUnreachableNodes returns the nodes that have sent no message recently or are stopping, but
// do not count as down yet.
func (c *controller) brieflyUnreachableNodes() (nodes []raftcore.NodeID) {
	for _, n := range c.rebalancing.nodes {
		if !n.down && (!c.isAlive(n.id) || slices.Contains(c.latestClusterTick.StoppingNodes, n.id)) {
			nodes = append(nodes, n.id)
		}
	}
	return nodes
}

func (c *controller) publishRebalanceStatus(s *rebalance.Status) {
	if c.cfg.Board != nil {
		c.cfg.Board.Rebalancing.Store(s)
	}
}
