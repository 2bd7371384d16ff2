package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
)

const rebalanceAfterMinutesDefault = 5

// nodeDownAfterElectionTimeouts is how many election timeouts a node must be unreachable before
// rebalancing treats it as down.
//
// Rebalancing starts only after the nodes have been stable for a while, and a node that goes down
// restarts that wait. A shorter outage only delays the next replica move. If short outages
// restarted the wait too, a busy cluster would never be rebalanced.
const nodeDownAfterElectionTimeouts = 10

// rebalanceState holds the controller's in-memory state for automatic replica moves. These moves
// start only after no node has joined, restarted or gone down for a while. A newly elected
// controller has an empty state, so that wait starts over.
type rebalanceState struct {
	// nodeStates holds the condition of each node at the last tick, sorted by node ID.
	nodeStates []observedNodeState
	// lastNodeChangeTick is the tick at which the condition of any node last changed.
	lastNodeChangeTick int
	// followsNodeChange is true from such a change until the replicas are balanced.
	followsNodeChange bool

	// plannedMoves lists the replica moves that have not started yet. The slice is never modified
	// in place, only replaced.
	plannedMoves []rebalance.Move
	// suggestedMoves lists the topic moves that an operator has yet to allow.
	suggestedMoves []rebalance.Move
	nextPlanTick   int
	runningMoves   map[raftcore.GroupID]rebalance.Move
	// recentlyCompletedMoves lists the completed replica moves whose source node may not have freed
	// the replica's disk space yet.
	recentlyCompletedMoves []completedMove

	// isBalanced is true if a rebalancing plan found nothing to move, and no move has started
	// since.
	isBalanced         bool
	completedMoveCount int
	movedBytes         uint64
}

// observedNodeState holds the properties of a node that the controller watches for changes.
// Rebalancing starts only after they have been unchanged for a while on all nodes. Without that
// wait, a rolling restart or a flapping availability zone would move data back and forth.
type observedNodeState struct {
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
		s.isBalanced = false
		s.completedMoveCount = 0
		s.movedBytes = 0
	}
	s.runningMoves[m.Group] = m
}

// trackNodeChanges postpones rebalancing whenever a node changes, because rebalancing starts only
// after all nodes have been stable for a while. A node changes if it joins, leaves, restarts, goes
// down or comes back, or if its rack or drain state changes.
func (c *controller) trackNodeChanges() {
	var nodes []observedNodeState
	for _, n := range c.latestClusterTick.ClusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		nodes = append(nodes, observedNodeState{
			id, n.GetRack(), n.GetStartNumber(), n.GetState() == metav1.NodeState_NODE_STATE_DRAINING, c.isDown(id),
		})
	}

	if s := &c.rebalancing; !slices.Equal(nodes, s.nodeStates) {
		s.nodeStates = nodes
		s.lastNodeChangeTick = c.nowTicks
		s.followsNodeChange = true
		s.nextPlanTick = c.nowTicks
	}
}

func (c *controller) isDown(n raftcore.NodeID) bool {
	return n != c.cfg.Node &&
		c.latestClusterTick.TicksSinceLastMessage[n] >= nodeDownAfterElectionTimeouts*c.cfg.ElectionTicks
}

func (c *controller) ticksUntilRebalanceAllowed() int {
	return max(0, c.rebalancing.lastNodeChangeTick+c.cfg.RebalanceAfterTicks-c.nowTicks)
}

// brieflyUnreachableNodes returns the nodes that have sent no message recently or are stopping, but
// do not count as down yet.
func (c *controller) brieflyUnreachableNodes() (nodes []raftcore.NodeID) {
	for _, n := range c.rebalancing.nodeStates {
		if !n.down && (!c.isAlive(n.id) || slices.Contains(c.latestClusterTick.StoppingNodes, n.id)) {
			nodes = append(nodes, n.id)
		}
	}
	return nodes
}

func (c *controller) publishRebalanceStatus(s *rebalance.Status) {
	if c.cfg.Findings != nil {
		c.cfg.Findings.Rebalancing.Store(s)
	}
}
