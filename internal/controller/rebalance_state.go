package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
)

const rebalanceAfterMinutesDefault = 5

// downElectionTimeouts is how long a node must be silent before rebalancing treats it as down. A
// shorter silence only delays the next move. It does not restart the wait for stable nodes, because
// a busy cluster would then never be balanced.
const downElectionTimeouts = 10

// rebalanceState is what the controller keeps about automatic moves between planning rounds. A new
// controller starts without it, so it waits for stable nodes again.
type rebalanceState struct {
	nodes           []nodeCondition // sorted by ID
	nodesChangeTick int             // when nodes last changed

	planned      []rebalance.Move // moves that have not started; replaced, never modified
	nextPlanTick int
	running      map[raftcore.GroupID]rebalance.Move
	// recentMoves lists the completed moves whose source may not have freed its disk space yet.
	recentMoves []completedMove

	balanced       bool // a plan has been empty, and no move has started since
	completedMoves int
	completedBytes uint64
}

// nodeCondition holds the properties of a node whose change restarts the wait for stable nodes.
// Without that wait, a rolling restart or a flapping zone would move data back and forth.
type nodeCondition struct {
	id             raftcore.NodeID
	rack           string
	startNumber    uint64
	draining, down bool
}

type completedMove struct {
	rebalance.Move
	completedTick int
}

func (s *rebalanceState) recordStartedMove(m rebalance.Move) {
	if s.balanced {
		s.balanced, s.completedMoves, s.completedBytes = false, 0, 0
	}
	s.running[m.Group] = m
}

// trackNodeChanges restarts the wait for stable nodes if a node has changed since the last tick.
func (c *controller) trackNodeChanges() {
	var nodes []nodeCondition
	for _, n := range c.latestClusterTick.ClusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		nodes = append(nodes, nodeCondition{id, n.GetRack(), n.GetStartNumber(), n.GetState() == metav1.NodeState_NODE_STATE_DRAINING, c.isDown(id)})
	}
	if s := &c.rebalancing; !slices.Equal(nodes, s.nodes) {
		s.nodes, s.nodesChangeTick, s.nextPlanTick = nodes, c.nowTicks, c.nowTicks
	}
}

func (c *controller) isDown(n raftcore.NodeID) bool {
	return n != c.cfg.Node && c.latestClusterTick.TicksSinceLastMessage[n] >= downElectionTimeouts*c.cfg.ElectionTicks
}

func (c *controller) ticksUntilStable() int {
	return max(0, c.rebalancing.nodesChangeTick+c.cfg.RebalanceAfterTicks-c.nowTicks)
}

// brieflyUnreachableNodes returns the nodes that are silent or stopping, but do not count as down
// yet.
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
