package dispatch

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestQuorumHasSpace(t *testing.T) {
	ids := func(n ...raftcore.NodeID) []raftcore.NodeID { return n }
	for _, c := range []struct {
		full, voters []raftcore.NodeID
		room         bool
	}{
		{nil, nil, true},
		{ids(9), ids(1, 2, 3), true},
		{ids(1), ids(1, 2, 3), true},
		{ids(1, 3), ids(1, 2, 3), false},
		{ids(1, 2), ids(1, 2, 3, 4), false},
		{ids(1), ids(1), false},
	} {
		if got := quorumHasSpace(c.full, c.voters); got != c.room {
			t.Errorf("quorumHasSpace(full %v, voters %v) = %v, want %v", c.full, c.voters, got, c.room)
		}
	}
}

func TestPeerDiskFullReportExpires(t *testing.T) {
	r := newCoreFixture(t, raftcore.MetadataGroup)
	r.startCoreAndElectLeaders()
	r.core.Frame(9, &raftv1.Frame{Controls: []*raftv1.Control{{Kind: raftv1.Control_KIND_DISK_FULL}}})
	r.runUntilIdle()

	for tick := range 11 {
		if got, want := len(r.core.Table().Full) == 1, tick < 10; got != want {
			t.Fatalf("Table().Full %d ticks after KIND_DISK_FULL = %v, want the node listed: %v",
				tick, r.core.Table().Full, want)
		}
		r.core.Tick()
		r.runUntilIdle()
	}
}
