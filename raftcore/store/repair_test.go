package store

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// The entries of a replaced replica stay readable until its replacement is a voter.
func TestOldDataKeptUntilReplacementIsVoter(t *testing.T) {
	leader := NewMem()
	kv := NewMem()
	createLogForSnapshot(t, leader, 5, 5, 4, 8)
	createLogForSnapshot(t, kv, 5, 5, 1, 8)

	wantCopies := func(when string, want int) {
		t.Helper()
		v := storetest.ViewOf(t, kv)
		if entries, err := ReadIntactEntryCopies(v, testGroup, 3); err != nil || len(entries) != want {
			t.Fatalf("ReadIntactEntryCopies() while the replacement is %s = %d entries, %v, want %d",
				when, len(entries), err, want)
		}
		must(t, v.Close())
	}

	b := new(Batch)
	PutReplacementReplica(b, testGroup, laggingReplica)
	must(t, kv.Commit(b, true))
	l := openLog(t, kv, 0)
	b = new(Batch)
	l.DropLeftoverData(b)
	must(t, kv.Commit(b, true))
	wantCopies("empty", 1)

	snapshot, chunks := readSnapshotChunks(t, leader, 100)
	receiveSnapshot(t, kv, l, snapshot, chunks)
	commitAppend(t, kv, l, newSnapshotAppendMsg(snapshot), true)
	wantCopies("a learner", 1)
	commitAppliedState(t, kv, l, func(s *State) {
		s.ConfState.Voters = []uint64{2, 3, uint64(laggingReplica)}
		s.ConfState.Learners = nil
	})
	wantCopies("a voter", 0)
}
