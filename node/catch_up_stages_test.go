package node

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

func TestReturningReplicaReportsCatchUpStages(t *testing.T) {
	var got []string
	tracker := newLearnerCatchUpTracker(func(stage string, _ raftcore.GroupID) { got = append(got, stage) })
	voter := &actors.Status{Node: 4, Voters: []raftcore.NodeID{4}}

	tracker.advance(&dispatch.ReplicaHandle{Group: 18, Replica: 1}, voter)
	if len(got) > 0 {
		t.Fatalf("stages of an initial voter = %q, want none", got)
	}

	returned := &dispatch.ReplicaHandle{Group: 18, Replica: 5, Joined: true}
	for _, status := range []*actors.Status{nil, {Node: 4, Learners: []raftcore.NodeID{4}}, voter, voter} {
		tracker.advance(returned, status)
	}
	if want := catchUpStages[1:]; !slices.Equal(got, want) {
		t.Errorf("stages of the new replica = %q, want %q", got, want)
	}
}

func TestCatchUpTrackerDropsDeletedReplicas(t *testing.T) {
	tracker := newLearnerCatchUpTracker(func(string, raftcore.GroupID) {})
	learner := &actors.Status{Node: 4, Learners: []raftcore.NodeID{4}}
	kept := &dispatch.ReplicaHandle{Group: 18, Replica: 1, Status: new(actors.PublishedStatus)}
	tracker.advance(kept, learner)
	tracker.advance(&dispatch.ReplicaHandle{Group: 19, Replica: 1}, learner)

	tracker.reportStageChanges(dispatch.NewTable(nil, kept))
	if len(tracker.progress) != 1 || tracker.progress[18].stage != 1 {
		t.Errorf("progress = %v, want only group 18, as a learner", tracker.progress)
	}
}
