package controller

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Pinned partitions return to their first replica, on node 3, only once that replica is healthy.
// They stay there although that node then leads all partitions. An idle replica does not lag, even
// if it has failed or its disk has stalled.
func TestPinnedLeadersReturnAndStay(t *testing.T) {
	reports := 0
	for name, fault := range map[string]func(*testCluster, *raftv1.NodeReport){ // order does not matter
		"unstable node": func(r *testCluster, _ *raftv1.NodeReport) { r.possiblyDownNodes = []raftcore.NodeID{3} },
		"stopping node": func(r *testCluster, _ *raftv1.NodeReport) { r.stoppingNodes = []raftcore.NodeID{3} },
		"full disk":     func(_ *testCluster, rep *raftv1.NodeReport) { rep.DiskFull = true },
		"stalled disk":  func(_ *testCluster, rep *raftv1.NodeReport) { rep.DiskStalled = true },
		"disk that stalls twice a minute": func(_ *testCluster, rep *raftv1.NodeReport) {
			reports++
			rep.DiskStalled = reports%50 == 0
		},
		"failed replicas": func(r *testCluster, rep *raftv1.NodeReport) {
			for id, g := range r.groups { // order does not matter
				failed := &raftv1.FailedReplica{GroupId: uint64(id), ReplicaId: uint64(g.members[0].ID)}
				rep.Failed = append(rep.Failed, failed)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { checkPinnedLeadersReturnAfter(t, fault) })
	}
}

func checkPinnedLeadersReturnAfter(t *testing.T, fault func(*testCluster, *raftv1.NodeReport)) {
	r := newTestCluster(t, 0, "", "", "")
	r.clusterVersion = raftcore.LatestSupportedVersion
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.LatestSupportedVersion, "c"))

	groups := r.createTopic("t", 6, 3)
	for i, id := range groups {
		pin := &metav1.SetTarget{GroupId: uint64(id), Voters: []uint64{3, 2, 1}, Ordered: true}
		r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: pin}})
		r.groups[id].leader = raftcore.NodeID(1 + i%2)
	}

	r.nodeReportMutators[3] = func(rep *raftv1.NodeReport) { fault(r, rep) }
	r.tick(600)
	if r.countLoggedActions("transfer") > 0 {
		t.Fatalf("controller actions while node 3 is unhealthy = %v, want no transfer", r.controllerActionLog)
	}

	clear(r.nodeReportMutators)
	r.possiblyDownNodes = nil
	r.stoppingNodes = nil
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
