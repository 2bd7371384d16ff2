package controller

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestTieredLeadersFollowRemoteStorage(t *testing.T) {
	lacks := func(rep *raftv1.NodeReport) { rep.LacksRemoteStorage = true }
	isFull := func(rep *raftv1.NodeReport) { rep.DiskFull = true }
	works := func(*raftv1.NodeReport) {}

	for name, c := range map[string]struct {
		nodes [3]func(*raftv1.NodeReport)
		want  [3]int
	}{
		"one node lacks it":           {[3]func(*raftv1.NodeReport){lacks, works, works}, [3]int{0, 3, 3}},
		"all nodes lack it":           {[3]func(*raftv1.NodeReport){lacks, lacks, lacks}, [3]int{2, 2, 2}},
		"only a full node can use it": {[3]func(*raftv1.NodeReport){lacks, lacks, isFull}, [3]int{2, 2, 2}},
	} {
		r := newTestCluster(t, 0, "", "", "")
		groups := r.createTieredTopic(6)
		for i, mutate := range c.nodes {
			r.nodeReportMutators[raftcore.NodeID(i+1)] = mutate
		}

		if r.tick(40); r.countLoggedActions("transfer") > 0 {
			t.Errorf("if %s, leaders move before half a minute: %v", name, r.controllerActionLog)
		}

		r.tick(300)
		var got [3]int
		for _, g := range groups {
			got[r.groups[g].leader-1]++
		}
		if got != c.want {
			t.Errorf("if %s, the nodes lead %v partitions, want %v", name, got, c.want)
		}
	}
}

func (r *testCluster) createTieredTopic(partitions uint32) []raftcore.GroupID {
	r.clusterVersion = raftcore.Version10
	for id := range uint64(3) {
		r.applyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: &metav1.Node{
				NodeId: id + 1, StoreId: fmt.Sprint("s", id), StartNumber: 2, RemoteStorage: "s3://logs",
				ClientAddr: fmt.Sprintf("node%d:1", id+1),
			}}},
		})
	}

	groups := r.createTopic("t", partitions, 3)
	out := r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
		TopicId: 1, Settings: []*metav1.TopicSetting{{Name: topicsetting.RemoteStorageEnable, Value: new("true")}},
	}}})
	if out.Verdict != raftcore.Accepted {
		r.t.Fatalf("AlterTopic() = %v, want Accepted", out)
	}
	return groups
}
