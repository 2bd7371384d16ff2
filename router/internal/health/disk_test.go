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
		3: {DiskSpace: multiraftv1.DiskSpace_DISK_SPACE_SHORT, Replicas: []*multiraftv1.ReplicaStatus{{GroupId: 4}, {GroupId: 5, Stalled: true}}},
	}}
	for id := range uint64(4) { // node 4 does not respond
		c.nodes = append(c.nodes, &metav1.Node{NodeId: id + 1})
	}
	got := c.diskProblems()
	want := []string{"node 3 has stalled group 5 iostat", "node 2 is nearly full 300 MiB of 9216 MiB 8916 other files --deleted", "node 3 is nearly full deleted its reserve file topic delete"}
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
