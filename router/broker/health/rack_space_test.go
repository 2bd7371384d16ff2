package health

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Node 4 is the only spare node, and has room for one of three replicas.
func TestRackSpaceNotes(t *testing.T) {
	spread := nodeIDs{1, 2, 3}
	c := newViewWithRacks("abca", spread, spread, spread, spread)
	c.statusByNode[4].DiskBytes = 100 << 30
	c.statusByNode[4].DiskFreeBytes = 25 << 30
	for g := range uint64(3) {
		replica := &multiraftv1.ReplicaStatus{GroupId: g + 2, RecordBytes: 6 << 30, DeadBytes: 4 << 30, FirstIndex: 1}
		c.statusByNode[1].Replicas = append(c.statusByNode[1].Replicas, replica)
	}

	want := "2 replicas (20 GiB in total)"
	if got := c.rackSpaceNotes(); len(got) != 2 || !strings.Contains(got[0].GetWhy(), want) {
		t.Errorf("rackSpaceNotes() = %v, want notes for racks b and c with %q", got, want)
	}

	c.statusByNode[4].DiskFreeBytes = 40 << 30
	if got := c.rackSpaceNotes(); len(got) != 0 {
		t.Errorf("rackSpaceNotes() with enough room = %v, want none", got)
	}
}
