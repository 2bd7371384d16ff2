package controller

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Pinned partitions return to their first replica once its node is stable. They stay there although
// that node then leads all partitions.
func TestPinnedLeadersReturnAndStay(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.clusterVersion = raftcore.LatestSupportedVersion
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.LatestSupportedVersion, "c"))

	groups := r.createTopic("t", 6, 3)
	for i, id := range groups {
		pin := &metav1.SetTarget{GroupId: uint64(id), Voters: []uint64{3, 2, 1}, Ordered: true}
		r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: pin}})
		r.groups[id].leader = raftcore.NodeID(1 + i%2)
	}

	r.possiblyDownNodes = []raftcore.NodeID{3}
	r.tick(600)
	if r.countLoggedActions("transfer") > 0 {
		t.Fatalf("controller actions while node 3 is unstable = %v, want no transfer", r.controllerActionLog)
	}

	r.possiblyDownNodes = nil
	r.tick(1200)
	if got := r.countLoggedActions("transfer"); got != len(groups) {
		t.Errorf("leader transfers = %d, want %d", got, len(groups))
	}
	for _, id := range groups {
		if got := r.groups[id].leader; got != 3 {
			t.Errorf("leader of Raft group %d = node %d, want node 3", id, got)
		}
	}
}
