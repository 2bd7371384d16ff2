package metadata

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore"
)

// From Version8 on, two clusters allocate different producer IDs.
func TestProducerIDsDifferByCluster(t *testing.T) {
	first := func(w *fixture, cluster string) int64 {
		payload, err := proto.Marshal(NewAllocateProducerIDsCommand(10, raftcore.Version8, cluster, 0))
		if err != nil {
			t.Fatal(err)
		}
		return w.mustApplyCommand(payload).(*ProducerIDRange).First
	}

	a := newFixture(t)
	b := newFixture(t)
	a.entryClusterVersion = raftcore.Version7
	b.entryClusterVersion = raftcore.Version8
	if id := first(a, "a"); id != 1 {
		t.Errorf("first producer ID at cluster version 7 = %d, want 1 as in earlier builds", id)
	}

	a.entryClusterVersion = raftcore.Version8
	inA := first(a, "a")
	inB := first(b, "b")
	a.reopenStateMachine()
	if next := first(a, "a"); max(inA, inB)-min(inA, inB) < 1<<32 || next != inA+10 {
		t.Errorf("first producer IDs of two clusters = %d and %d, next in the first = %d, "+
			"want them at least 2^32 apart and next %d", inA, inB, next, inA+10)
	}
}
