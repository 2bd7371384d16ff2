package controller

import (
	"fmt"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Leader balancing continues during automatic replica moves, because filling a new node can take
// hours. A node that restarts in that time must get its share of the leaders back. In contrast, a
// move that an operator started pauses leader balancing.
func TestLeadersBalancedDuringAutomaticMoves(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.clusterVersion = raftcore.LatestSupportedVersion
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.LatestSupportedVersion, "c"))
	groups := r.createTopic("t", 48, 3)
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: &metav1.Node{
			NodeId:           4,
			StoreId:          "s4",
			StartNumber:      1,
			SupportedVersion: uint32(raftcore.LatestSupportedVersion),
			ClientAddr:       "node4:1",
		}}},
	})

	r.blockReplicaMoves = true
	r.tick(600)
	if r.countLoggedActions("target") < 2 {
		t.Fatalf("controller actions after adding node 4 = %v, want an automatic replica move", r.controllerActionLog)
	}

	takeLeadersFromNode3 := func() {
		for i, id := range groups {
			r.groups[id].leader = raftcore.NodeID(1 + i%2)
			r.groups[id].term = r.groups[id].term + 1
		}
		r.controllerActionLog = nil
		r.tick(300)
	}

	takeLeadersFromNode3()
	// Node 3 must get only a quarter of the leaders, although nodes 1 and 2 then still have too
	// many. Another quarter is reserved for node 4, which is still receiving its replicas.
	if got := r.countLoggedActions("transfer"); got != len(groups)/4 {
		t.Errorf("leader transfers during automatic moves = %d, want %d; actions: %v",
			got, len(groups)/4, r.controllerActionLog)
	}

	for _, m := range r.healthFindings.Rebalancing.Load().Planned {
		if m.From == 3 && r.countLoggedActions(fmt.Sprintf("transfer %d ", m.Group)) > 0 {
			t.Errorf("leadership of group %d, which is planned to leave node 3, was transferred, want no transfer",
				m.Group)
		}
	}

	r.moveReplicas(groups[0], 4, 2, 1)
	takeLeadersFromNode3()
	if r.countLoggedActions("transfer") > 0 {
		t.Errorf("controller actions during an operator's move = %v, want no leader transfers", r.controllerActionLog)
	}
}
