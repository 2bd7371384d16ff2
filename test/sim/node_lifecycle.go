package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// joinAndDrainDriver adds and drains nodes during the fault phase, and checks that the controller
// replaces the replicas of dead nodes.
type joinAndDrainDriver struct {
	sim                       *simulation
	remainingJoinCount        int
	willDrainNode             bool
	willCancelDrain           bool
	replaceDeadNodeAfterTicks int // downtime before a node's replicas are replaced; 0 means never
	// Number of ticks that the cluster controller treats as one minute.
	ticksPerMinute int

	// inheritedPeerAddrs holds the peer addresses of the nodes that replace another node.
	inheritedPeerAddrs map[uint64]string
	nodeIDByStoreID    map[string]uint64
	drainNodeID        uint64 // ID of the node to drain; 0 means none
	lastMetadataByNode map[uint64]*metadata.State
	drainRequested     bool // true from the start of the drain until it is canceled
	drainAcked         bool // the drain command was acknowledged
}

// newJoinAndDrainDriver decides at random whether the simulation adds nodes, drains a node and
// replaces the replicas of dead nodes.
func newJoinAndDrainDriver(sim *simulation) joinAndDrainDriver {
	lc := joinAndDrainDriver{
		sim:                sim,
		inheritedPeerAddrs: map[uint64]string{},
		nodeIDByStoreID:    map[string]uint64{},
		lastMetadataByNode: map[uint64]*metadata.State{},
		ticksPerMinute:     20 + sim.rnd.IntN(100),
	}

	if sim.config.nodes < 5 {
		lc.remainingJoinCount = sim.rnd.IntN(3)
	}
	if sim.randomBoolPerMille(400) {
		lc.replaceDeadNodeAfterTicks = 20 + sim.rnd.IntN(80)
	}

	lc.willDrainNode, lc.willCancelDrain = sim.randomBoolPerMille(500), sim.randomBoolPerMille(300)
	return lc
}

func (lc *joinAndDrainDriver) controllerConfig() actors.ControllerConfig {
	// Disable automatic creation of consumer group coordinators, because consumerGroup.start
	// creates one itself.
	return actors.ControllerConfig{
		ReplaceAfterTicks:   lc.replaceDeadNodeAfterTicks,
		RebalanceAfterTicks: lc.sim.rebalanceDriver.ticksStableBeforeMove,
		MinuteTicks:         lc.ticksPerMinute,
		Coordinators:        -1,
	}
}

// scheduleJoinsAndDrain schedules new nodes to join the cluster, and one node to be drained, at
// random times while faults are being injected.
func (lc *joinAndDrainDriver) scheduleJoinsAndDrain() {
	sim := lc.sim
	if lc.remainingJoinCount > 0 {
		sim.eventLoop.scheduleAfter(sim.randomDuration(0, sim.config.faultPhaseDuration/2), lc.joinNewNode)
	}
	if lc.willDrainNode {
		sim.eventLoop.scheduleAfter(sim.randomDuration(0, sim.config.faultPhaseDuration), lc.drainRandomNode)
	}
}

// joinNewNode proposes JoinNode until the new node is a member. Like a real node, it retries with
// the same store ID (the ID of the node's disk).
func (lc *joinAndDrainDriver) joinNewNode() {
	sim := lc.sim
	id := uint64(len(sim.nodes) + 1)
	storeID := storeID(id)
	var send func()
	send = func() {
		// Once the node has joined, sometimes retry anyway, as if the response had been lost.
		if len(sim.nodes) >= int(id) && !sim.randomBoolPerMille(200) {
			return
		}

		sim.proposeMetadata(nil,
			&metav1.Command{Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: &metav1.Node{
				StoreId:          storeID,
				Rack:             sim.rebalanceDriver.rackOf(id),
				ClientAddr:       fmt.Sprintf("node-%d:1", id),
				PeerAddr:         lc.peerAddrOf(id),
				SupportedVersion: uint32(raftcore.LatestSupportedVersion),
			}}}}, func(res actors.ProposeResult) {
				if n, ok := res.Outcome.Value.(*metav1.Node); ok && res.Err == nil {
					lc.onJoined(storeID, n.GetNodeId())
				}
			})
		sim.eventLoop.scheduleAfter(sim.randomDuration(200*time.Millisecond, electionTimeout), send)
	}
	send()
}

// onJoined handles a JoinNode response that assigns node ID id. storeID identifies the joining
// node's disk. Every retry with the same storeID must get the same node ID, and no other node may
// have that node ID.
func (lc *joinAndDrainDriver) onJoined(storeID string, id uint64) {
	sim := lc.sim
	known, seen := lc.nodeIDByStoreID[storeID]
	switch {
	case seen && known != id:
		sim.failf("a node joins twice", "%s: nodes %d and %d", storeID, known, id)
	case seen:
	case int(id) != len(sim.nodes)+1:
		sim.failf("a node id is given out twice", "%s gets %d, there are %d nodes", storeID, id, len(sim.nodes))
	default:
		lc.nodeIDByStoreID[storeID] = id
		sim.config.clockDrifts = append(sim.config.clockDrifts, 1)
		sim.config.clockSkews = append(sim.config.clockSkews, 0)
		n := newJoinedNode(sim, id)
		sim.nodes = append(sim.nodes, n)
		sim.recordFault(nodeJoined, "node %d joins", id)
		n.start()
		lc.remainingJoinCount--
		if lc.remainingJoinCount > 0 {
			sim.eventLoop.scheduleAfter(sim.randomDuration(0, sim.config.faultPhaseDuration/4), lc.joinNewNode)
		}
	}
}

// newJoinedNode returns a node whose disk holds what a real node stores after it has joined.
func newJoinedNode(sim *simulation, id uint64) *node {
	n := newNodeWithEmptyDisk(sim, id, 1, 0)
	b := new(store.Batch)
	store.PutNodeRecord(b, store.Node{
		Cluster: "sim",
		StoreID: storeID(id),
		NodeID:  raftcore.NodeID(id),
		State:   raftv1.StoreState_STORE_STATE_FORMED,
	})

	store.PutJoiningReplica(b, raftcore.MetadataGroup, raftcore.ReplicaID(id))
	if err := n.memStore.Commit(b, true); err != nil {
		panic(fmt.Sprintf("mrsim: node %d: %v", id, err))
	}
	return n
}

// drainRandomNode drains a random node if enough nodes remain for the replication factor. Some
// simulations cancel the drain later.
func (lc *joinAndDrainDriver) drainRandomNode() {
	sim := lc.sim
	if len(sim.nodes) <= max(3, sim.config.replicationFactor) {
		return
	}

	lc.drainNodeID = uint64(1 + sim.rnd.IntN(len(sim.nodes)))
	lc.setDraining(true)
	if lc.willCancelDrain {
		sim.eventLoop.scheduleAfter(sim.randomDuration(electionTimeout, 4*electionTimeout), func() {
			lc.setDraining(false)
		})
	}
}

// setDraining starts or cancels the drain of node drainNodeID. It retries until the command is
// acknowledged.
func (lc *joinAndDrainDriver) setDraining(on bool) {
	sim := lc.sim
	c := &metav1.SetNodeState{NodeId: lc.drainNodeID}
	if on {
		c.State = metav1.NodeState_NODE_STATE_DRAINING
	}

	acked := false
	lc.drainRequested = on
	var send func()
	send = func() {
		if acked || on != lc.drainRequested {
			return
		}

		sim.proposeMetadata(nil, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: c}},
			func(res actors.ProposeResult) {
				if res.Err == nil && !acked {
					acked = true
					lc.drainAcked = on
					sim.recordFault(nodeDrained, "node %d is to be drained: %v", c.GetNodeId(), on)
				}
			})
		sim.eventLoop.scheduleAfter(sim.randomDuration(200*time.Millisecond, electionTimeout), send)
	}
	send()
}

// checkReplicaPlacement checks how a node's metadata has changed since the previous call. No new
// replica may be placed on a node that was already draining. No replica may be assigned to a node
// and marked for deletion at the same time.
func (lc *joinAndDrainDriver) checkReplicaPlacement(n *node) {
	sim := lc.sim
	meta := n.routerCore.Table().Meta
	before := lc.lastMetadataByNode[n.id]
	if meta == before {
		return
	}

	lc.lastMetadataByNode[n.id] = meta
	meta.Groups(func(g metadata.Group) bool {
		sim.membershipChecker.checkOutgoingVotersNotDeleted(meta, g.ID)
		for _, m := range g.Placed() {
			if slices.Contains(meta.Removals(m.Node), metadata.Removal{Group: g.ID, Replica: m.ID}) {
				sim.failf("a replica is placed and ordered deleted", "node %d: group %d, replica %d", n.id, g.ID, m.ID)
			}
			if before != nil && lc.wasPlacedOnDrainingNode(before, meta, g, m) {
				sim.failf("a draining node gets a replica", "node %d: group %d, replica %d on node %d",
					n.id, g.ID, m.ID, m.Node)
			}
		}
		return sim.violation == nil
	})
}

// wasPlacedOnDrainingNode reports whether replica m was placed on a node that was already draining.
// It compares two metadata states; the first is older. The node must be draining in both states,
// because otherwise m may have been placed before the drain began.
func (lc *joinAndDrainDriver) wasPlacedOnDrainingNode(
	before, meta *metadata.State, g metadata.Group, m metadata.Member,
) bool {
	previous, ok := before.Group(g.ID)
	if !ok || !g.Moving || slices.Contains(previous.Placed(), m) || !slices.Contains(g.Open.Voters, m) {
		return false
	}

	for _, s := range []*metadata.State{before, meta} {
		if n, ok := s.Node(m.Node); !ok || n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			return false
		}
	}

	// The drain may have been canceled between the two states, which would make the placement
	// legitimate.
	return !lc.willCancelDrain
}

// awaitDrained waits until the drained node has no replicas. The drain must finish even if the
// controller failed over in the middle of it.
func (lc *joinAndDrainDriver) awaitDrained() {
	sim := lc.sim
	if sim.violation != nil || !lc.drainAcked || lc.willCancelDrain {
		return
	}

	if !sim.eventLoop.await(convergeTimeout, func() bool {
		return lc.describeReplicaOnNode(lc.drainNodeID) == "" && sim.livenessChecker.hasNoPendingWork() &&
			sim.livenessChecker.describeUnconvergedReplica() == ""
	}) && sim.violation == nil {
		sim.failf("liveness", "node %d is not drained %v after all faults healed: %s",
			lc.drainNodeID, convergeTimeout,
			lc.describeReplicaOnNode(lc.drainNodeID)+sim.livenessChecker.describePendingWork()+
				sim.livenessChecker.describeUnconvergedReplica())
	}
}

func (lc *joinAndDrainDriver) describeReplicaOnNode(id uint64) (description string) {
	l := lc.sim.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return "no leader of the metadata group"
	}

	meta := l.routerCore.Table().Meta
	if t, ok := meta.Target(raftcore.MetadataGroup); ok && slices.Contains(t.Nodes(), raftcore.NodeID(id)) {
		return "it votes in the metadata group"
	}

	meta.Groups(func(g metadata.Group) bool {
		if slices.ContainsFunc(g.Placed(), func(m metadata.Member) bool { return uint64(m.Node) == id }) {
			description = fmt.Sprintf("group %d, moving: %v", g.ID, g.Moving)
		}
		return description == ""
	})
	return description
}

// awaitReplicaReplacement waits until the replicas of the node that stays down
// (simulation.unavailableNode) have been recreated on other nodes. It returns immediately if
// automatic replacement is disabled or there are too few nodes.
func (lc *joinAndDrainDriver) awaitReplicaReplacement() {
	sim := lc.sim
	if sim.violation != nil || lc.replaceDeadNodeAfterTicks == 0 || !lc.expectsReplicaReplacement() {
		return
	}

	if !sim.eventLoop.await(convergeTimeout, func() bool { return lc.describeGroupOnUnavailableNode() == "" }) {
		// The timeout is not a failure if, during the wait, another node was drained or the
		// unavailable node restarted. Replacing the replicas is then impossible or unnecessary.
		if !lc.expectsReplicaReplacement() {
			return
		}
		sim.failf("liveness", "the replicas of node %d are not replaced %v after a quorum has healed: %s",
			sim.unavailableNode.id, convergeTimeout, lc.describeGroupOnUnavailableNode())
		return
	}

	sim.recordFault(deadNodeReplaced, "nothing is placed on node %d any more, which stays away", sim.unavailableNode.id)
}

// expectsReplicaReplacement reports whether a node is unavailable and the others could host its
// replicas.
func (lc *joinAndDrainDriver) expectsReplicaReplacement() bool {
	sim := lc.sim
	return sim.unavailableNode != nil &&
		(!sim.unavailableNode.up || sim.unavailableNode.paused || sim.network.isIsolated(sim.unavailableNode)) &&
		lc.otherNodesCanHostReplicas()
}

// otherNodesCanHostReplicas reports whether there are enough nodes to host all replicas of every
// Raft group. It does not count nodes that are down or draining, or simulation.unavailableNode.
func (lc *joinAndDrainDriver) otherNodesCanHostReplicas() bool {
	l := lc.sim.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return false
	}

	meta := l.routerCore.Table().Meta
	replicasMax := 0
	eligible := 0
	meta.Groups(func(g metadata.Group) bool {
		replicasMax = max(replicasMax, len(g.Placed()))
		return true
	})

	for _, n := range meta.Nodes() {
		m := lc.sim.node(raftcore.NodeID(n.GetNodeId()))
		if m != nil && m != lc.sim.unavailableNode && m.up && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			eligible++
		}
	}

	return eligible >= replicasMax
}

// describeGroupOnUnavailableNode describes a Raft group that still has a replica on the node that
// stays down (simulation.unavailableNode). It returns "" if there is none.
func (lc *joinAndDrainDriver) describeGroupOnUnavailableNode() (description string) {
	l := lc.sim.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return "no leader of the metadata group"
	}

	l.routerCore.Table().Meta.Groups(func(g metadata.Group) bool {
		if slices.ContainsFunc(g.Placed(), func(m metadata.Member) bool {
			return uint64(m.Node) == lc.sim.unavailableNode.id
		}) {
			description = fmt.Sprintf("group %d, moving: %v", g.ID, g.Moving)
		}
		return description == ""
	})
	return description
}
