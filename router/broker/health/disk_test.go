package health

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestHealthReportsFullAndStalledDisks(t *testing.T) {
	c := ClusterView{statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{
		1: {DiskSpace: multiraftv1.DiskSpace_DISK_SPACE_ENOUGH, Replicas: []*multiraftv1.ReplicaStatus{{GroupId: 4}}},
		2: {DiskSpace: multiraftv1.DiskSpace_DISK_SPACE_LOW, DiskFreeBytes: 300 << 20, DiskBytes: 9 << 30},
		3: {
			DiskSpace: multiraftv1.DiskSpace_DISK_SPACE_SHORT,
			Replicas:  []*multiraftv1.ReplicaStatus{{GroupId: 4}, {GroupId: 5, Stalled: true}},
		},
	}}

	for id := range uint64(4) { // node 4 does not respond
		c.nodes = append(c.nodes, &metav1.Node{NodeId: id + 1})
	}

	got := c.diskProblems()
	want := []string{
		"node 3 has stalled group 5 iostat",
		"node 2 is nearly full 300 MiB of 9216 MiB 8916 other files --deleted",
		"node 3 is nearly full deleted its reserve file topic delete",
	}
	if len(got) != len(want) {
		t.Fatalf("diskProblems() = %v, want %d problems", got, len(want))
	}

	for i, words := range want {
		text := strings.Join([]string{got[i].GetWhat(), got[i].GetWhy(), got[i].GetTry()}, " ")
		for word := range strings.FieldsSeq(words) {
			if !strings.Contains(text, word) {
				t.Errorf("diskProblems()[%d] = %q, want it to contain %q", i, text, word)
			}
		}
	}
}

func TestFindingAboutMissingSpaceSaysWhatFillsTheDisk(t *testing.T) {
	c := ClusterView{statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{2: {DiskGarbageBytes: 7 << 20}}}
	got := c.withDiskUsage([]*multiraftv1.HealthReason{{Why: "no room", FullNodeId: 2}, {Why: "no node"}})
	if !strings.HasPrefix(got[0].GetWhy(), "no room. The disk holds 7 MiB of deleted data") ||
		got[1].GetWhy() != "no node" {
		t.Errorf("withDiskUsage() = %v, want the usage of node 2 in the first finding only", got)
	}
}

func TestDiskRemedySparesNegligibleTopic(t *testing.T) {
	usage := diskUsage{
		topics:     []topicUsage{{topic: &metav1.Topic{Name: "t"}, recordBytes: 10 << 10}},
		otherBytes: 1 << 30,
	}
	if got := usage.remedy(); strings.Contains(got, "topic alter") {
		t.Errorf("remedy() = %q, want no change to a topic of 10 KiB", got)
	}
}
