package metadata

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// An operator can pin a partition, so that automatic rebalancing skips it, by "moving" it to the
// nodes that it is already on. No replica moves.
func TestMoveToCurrentNodesPinsPartition(t *testing.T) {
	w := newFixtureWithPartition(t)
	if o := w.applyCommand(operatorMoveCmd(2, 1, 2, 3)); o.Verdict != raftcore.Duplicate ||
		w.partitionRaftGroup().Pinned {
		t.Fatalf("operator move to the current nodes at an old cluster version = %+v, want Duplicate and no pin", o)
	}

	w.entryClusterVersion = raftcore.LatestSupportedVersion
	w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 3))
	w.reopenStateMachine()
	if g := w.partitionRaftGroup(); !g.Pinned || g.Moving {
		t.Fatalf("Group(2) after an operator move to its current nodes = %+v, want pinned and not moving", g)
	}
	if o := w.applyCommand(operatorMoveCmd(2, 1, 2, 3)); o.Verdict != raftcore.Duplicate {
		t.Errorf("repeated operator move = %+v, want Duplicate", o)
	}

	got := w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 4)).(*Target)
	if got.ID != 2 || got.Voters[2] != (Member{4, 4}) {
		t.Errorf("move after pinning = %+v, want target 2 with replica 4 on node 4", got)
	}
}
