package metadata

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// An operator can pin a partition, so that automatic rebalancing skips it, by "moving" it to the
// nodes that it is already on. No replica moves.
func TestMoveToCurrentNodesPinsPartition(t *testing.T) {
	w := newFixtureWithPartition(t)
	if o := w.applyCommand(operatorMoveCmd(2, 1, 2, 3)); o.Verdict != raftcore.Duplicate || w.partitionRaftGroup().Pinned {
		t.Fatalf("at an earlier cluster version: %+v", o)
	}
	w.entryClusterVersion = raftcore.LatestSupportedVersion
	w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 3))
	w.reopenStateMachine()
	if g := w.partitionRaftGroup(); !g.Pinned || g.Moving {
		t.Fatalf("%+v", g)
	}
	if o := w.applyCommand(operatorMoveCmd(2, 1, 2, 3)); o.Verdict != raftcore.Duplicate {
		t.Errorf("repeated: %+v", o)
	}
	if got := w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 4)).(*Target); got.ID != 2 || got.Voters[2] != (Member{4, 4}) {
		t.Errorf("the next move: %+v", got)
	}
}
