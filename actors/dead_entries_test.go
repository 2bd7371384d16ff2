package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/partition"
)

func TestDeadEntrySearchDelaysEarlyTruncation(t *testing.T) {
	f := newSearchFixture(t)
	r := f.replicaActor
	r.compacted = compactedOnceMachine{r.stateMachine.(*partition.StateMachine)}

	r.startDeadEntrySearch()
	if r.applier.mayTruncateEarly() {
		t.Error("mayTruncateEarly() during the search = true, want false")
	}

	f.finishSearch()
	if !r.applier.mayTruncateEarly() {
		t.Error("mayTruncateEarly() after the search = false, want true")
	}
}
