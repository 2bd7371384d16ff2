package controller

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestReplicaSetFollowsReplicationFactor(t *testing.T) {
	r := newTestCluster(t, 0, "a", "b", "a", "c")
	groups := r.createTopic("t", 20, 2)
	r.tick(40)
	r.setReplicationFactor(1, 3)
	r.tick(400)

	for _, g := range groups {
		on, atRest := r.replicaNodesOf(g)
		racks := map[string]int{}
		for _, n := range on {
			node, _ := r.metadataStateMachine.State().Node(n)
			racks[node.GetRack()]++
		}

		if len(on) != 3 || !atRest || len(racks) != 3 {
			t.Errorf("at replication factor 3, group %d is on %v (stable: %v), want it stable on 3 nodes in 3 racks",
				g, on, atRest)
		}
	}

	r.setReplicationFactor(1, 1)
	leaders := map[raftcore.GroupID]raftcore.NodeID{}
	for _, g := range groups {
		leaders[g] = r.groups[g].leader
	}

	r.tick(400)
	for _, g := range groups {
		if on, atRest := r.replicaNodesOf(g); !slices.Equal(on, []raftcore.NodeID{leaders[g]}) || !atRest {
			t.Errorf(
				"at replication factor 1, group %d is on %v (stable: "+
					"%v), want it stable on only its leader, node %d", g, on, atRest, leaders[g])
		}
	}

	done := len(r.controllerActionLog)
	r.tick(200)
	if len(r.controllerActionLog) != done {
		t.Errorf("controller actions with all replica counts correct = %v, want none", r.controllerActionLog[done:])
	}
}

func TestManualReplicaPlacementIsKept(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.createTopic("t", 1, 3)
	r.tick(40)
	r.moveReplicas(2, 2)
	r.tick(200)
	r.wantReplicasOn(2, 2)
	r.confirmReplicaDeletions()
	r.tick(100)
	r.wantReplicasOn(2, 2)
	r.setReplicationFactor(1, 3)
	r.tick(100)
	r.wantReplicasOn(2, 1, 2, 3)
}

func TestReplicaSetShrinksOnlyToHealthyReplicas(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.createTopic("t", 1, 3)
	r.tick(40)
	r.groups[2].leader = 1
	r.groups[2].laggingReplicas = []uint64{2, 3}
	r.setReplicationFactor(1, 2)
	r.tick(100)
	r.wantReplicasOn(2, 1, 2, 3)
	r.groups[2].laggingReplicas = []uint64{2}
	r.tick(100)
	r.wantReplicasOn(2, 1, 3)
}

func TestReplicaSetGrowsOnlyOntoAvailableNodes(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.createTopic("t", 1, 1)
	r.tick(40)
	r.groups[2].leader = 1
	r.setReplicationFactor(1, 3)
	r.ticksSinceLastMessage[3] = 100
	r.tick(100)
	r.wantReplicasOn(2, 1, 2)
	delete(r.ticksSinceLastMessage, 3)
	r.tick(100)
	r.wantReplicasOn(2, 1, 2, 3)
}
