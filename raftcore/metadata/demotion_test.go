package metadata

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestSetDemotion(t *testing.T) {
	const none, manual, slow = metav1.Demotion_DEMOTION_UNSPECIFIED, metav1.Demotion_DEMOTION_MANUAL,
		metav1.Demotion_DEMOTION_SLOW
	w := newFixtureWithNodes(t, "", "", "", "", "")

	for _, c := range []struct {
		name    string
		version raftcore.Version
		command *metav1.Command
		verdict raftcore.Verdict
		want    []raftcore.NodeID
	}{
		{"before version 11", 10, NewSetDemotionCommand(1, manual, false), raftcore.Invalid, nil},
		{"an unknown reason", 11, NewSetDemotionCommand(1, 9, false), raftcore.Invalid, nil},
		{"an unknown node", 11, NewSetDemotionCommand(6, manual, false), raftcore.Refused, nil},
		{"a slow node", 11, NewSetDemotionCommand(1, slow, true), raftcore.Accepted, []raftcore.NodeID{1}},
		{"by hand", 11, NewSetDemotionCommand(2, manual, false), raftcore.Accepted, []raftcore.NodeID{2, 1}},
		{"a majority", 11, NewSetDemotionCommand(3, slow, true), raftcore.Refused, []raftcore.NodeID{2, 1}},
		{"the controller", 11, NewSetDemotionCommand(2, none, true), raftcore.Duplicate, []raftcore.NodeID{2, 1}},
		{"a new reason", 11, NewSetDemotionCommand(1, manual, false), raftcore.Accepted, []raftcore.NodeID{1, 2}},
		{"a third by hand", 11, NewSetDemotionCommand(3, manual, false), raftcore.Refused, []raftcore.NodeID{1, 2}},
		{"a cancellation", 11, NewSetDemotionCommand(1, none, false), raftcore.Accepted, []raftcore.NodeID{2}},
		{"slow again", 11, NewSetDemotionCommand(1, slow, true), raftcore.Accepted, []raftcore.NodeID{2, 1}},
		{"a replacement", 11, NewSetDemotionCommand(3, manual, false), raftcore.Accepted, []raftcore.NodeID{2, 3}},
	} {
		w.entryClusterVersion = c.version
		verdict := w.applyCommand(encodeCommand(c.command)).Verdict
		w.reopenStateMachine()
		if got := w.machine.State().DemotedNodes(); verdict != c.verdict || !slices.Equal(got, c.want) {
			t.Errorf("%s: verdict %v with DemotedNodes() = %v, want %v with %v",
				c.name, verdict, got, c.verdict, c.want)
		}
	}
}

func TestDemotedNodesStayMinority(t *testing.T) {
	s := &State{nodes: []*metav1.Node{
		{NodeId: 1, Demotion: metav1.Demotion_DEMOTION_SLOW}, {NodeId: 2, Demotion: metav1.Demotion_DEMOTION_MANUAL},
		{NodeId: 3}, {NodeId: 4},
	}}
	if got := s.DemotedNodes(); !slices.Equal(got, []raftcore.NodeID{2}) {
		t.Errorf("DemotedNodes() after a cluster of five has shrunk = %v, want [2]", got)
	}
}
