package main

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// replacementScenario replaces three nodes in turn. Each loses its disk, and an empty node joins at
// its peer address. Replacement by downtime is off, and the operator runs no command. The controller
// must rebuild the lost replicas, and remove the old node only afterward.
type replacementScenario struct {
	*maintenanceScenario
}

// replacedNodeCount is enough to replace every voter of a Raft group.
const replacedNodeCount = 3

// seedRunsReplacementScenario reports whether this seed runs replacementScenario. One in five does.
func seedRunsReplacementScenario(seed uint64) bool {
	return rand.New(rand.NewPCG(seed, 122)).IntN(5) == 0
}

func runReplacementScenario(seed uint64, logLine func(string)) sweep.Result {
	sc := replacementScenario{newMaintenanceScenario(seed, logLine)}
	joins := &sc.sim.joinAndDrainDriver
	joins.remainingJoinCount = min(joins.remainingJoinCount, 1)

	return sc.runPhases("replacement", sc.createRaftGroups, sc.growCluster, sc.replaceNodes)
}

func (sc replacementScenario) replaceNodes() {
	for _, i := range sc.rnd.Perm(len(sc.sim.nodes))[:replacedNodeCount] {
		if sc.sim.violation == nil {
			sc.replaceNode(sc.sim.nodes[i])
		}
	}

	if sc.sim.violation == nil {
		sc.checkAllRaftGroupsCommit("replacing nodes")
	}
}

func (sc replacementScenario) replaceNode(old *node) {
	sim := sc.sim
	lost := []*node{old}
	successor := sc.loseNodeAndJoin(old)
	if successor == nil {
		return
	}

	// Interrupt the rebuild in most simulations.
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, 4*electionTimeout))
	switch leader := sim.leaderOf(raftcore.MetadataGroup); sc.rnd.IntN(4) {
	case 0:
		sc.restart(successor)
	case 1:
		if leader != nil {
			sc.restart(leader)
		}
	case 2:
		lost = append(lost, successor)
		sc.loseNodeAndJoin(successor)
	}

	// A successor that has restarted delays the removal by five of the controller's minutes.
	for _, n := range lost {
		if sim.violation == nil && !sim.eventLoop.await(3*convergeTimeout, func() bool { return sc.isRemoved(n) }) {
			sim.failf("liveness", "replaced node %d is not removed: %s",
				n.id, sim.joinAndDrainDriver.describeReplicaOnNode(n.id))
		}
	}
}

// loseNodeAndJoin stops node old permanently, and returns the node that joins at its peer address.
func (sc replacementScenario) loseNodeAndJoin(old *node) *node {
	sim := sc.sim
	sim.recordFault(nodeCrashed, "node %d loses its disk", old.id)
	old.crash()
	old.restartDisabled = true

	joins := &sim.joinAndDrainDriver
	count := len(sim.nodes)
	joins.inheritedPeerAddrs[uint64(count+1)] = joins.peerAddrOf(old.id)
	joins.remainingJoinCount = 1
	joins.joinNewNode()

	if !sc.mustAwait("the successor", func() bool { return len(sim.nodes) > count }) {
		return nil
	}
	return sim.nodes[count]
}

func (sc replacementScenario) restart(n *node) {
	sc.sim.recordFault(nodeCrashed, "node %d loses power during a replacement", n.id)
	n.crash()
	n.restartLater(2 * electionTimeout)
}

// isRemoved reports whether node n was removed from the cluster. A Raft group that still needs the
// removed node is a violation.
func (sc replacementScenario) isRemoved(n *node) bool {
	leader := sc.sim.leaderOf(raftcore.MetadataGroup)
	if leader == nil {
		return false
	}

	id := raftcore.NodeID(n.id)
	meta := leader.routerCore.Table().Meta
	if _, removed := meta.Removed(id); !removed {
		return false
	}

	use := meta.UseOfNode(id)
	if use != (metadata.NodeUse{}) || slices.Contains(leader.status(raftcore.MetadataGroup).Voters, id) {
		sc.sim.failf("a replaced node is removed while it is needed", "node %d: %+v", n.id, use)
	}
	return true
}

// peerAddrOf returns the peer address that a node registers.
func (lc *joinAndDrainDriver) peerAddrOf(id uint64) string {
	if addr, ok := lc.inheritedPeerAddrs[id]; ok {
		return addr
	}
	return fmt.Sprintf("node-%d:2", id)
}
