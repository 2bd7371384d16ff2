package actors

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestStatusSummaryChangesAreRecorded(t *testing.T) {
	b := &PublishedStatus{Changes: &Changes{}}
	leader := Status{Group: 7, Role: raftcore.Leader, Term: 2}
	moved := leader
	next := leader
	stalled := leader
	moved.Commit = 9
	next.Term = 3
	stalled.Term = 3
	stalled.Stalled = true

	for _, step := range []struct {
		what  string
		show  func()
		noted bool
	}{
		{"a follower opens", func() { b.publish(&Status{Group: 7}) }, false},
		{"it leads", func() { b.publish(&leader) }, true},
		{"it commits", func() { b.publish(&moved) }, false},
		{"it leads in another term", func() { b.publish(&next) }, true},
		{"its disk stalls", func() { b.publish(&stalled) }, true},
		{"it fails", func() { b.Fail(7, 1, 1, "a reason") }, true},
		{"it fails again", func() { b.Fail(7, 1, 1, "another") }, false},
	} {
		step.show()
		if noted := slices.Equal(b.Changes.Take(), []raftcore.GroupID{7}); noted != step.noted {
			t.Errorf("step %q: status change recorded = %v, want %v", step.what, noted, step.noted)
		}
	}
}
