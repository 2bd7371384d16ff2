package metadata

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// layoutOf returns a RackLayout with one node per letter, numbered from 1. The letter is the node's
// rack: "aab" puts nodes 1 and 2 in rack a, and node 3 in rack b. An upper-case letter is a
// draining node, and a hyphen is a node without a rack.
func layoutOf(letters string) RackLayout {
	var nodes []*metav1.Node
	for i, letter := range strings.Split(letters, "") {
		n := &metav1.Node{NodeId: uint64(i + 1), Rack: strings.Trim(strings.ToLower(letter), "-")}
		if letter != strings.ToLower(letter) {
			n.State = metav1.NodeState_NODE_STATE_DRAINING
		}
		nodes = append(nodes, n)
	}
	return NewRackLayout(nodes)
}

func TestRackLayoutDetectsMajorityInOneRack(t *testing.T) {
	for _, c := range []struct {
		racks      string
		voters     []raftcore.NodeID
		critical   string // "none" if the Raft group survives the loss of any rack
		repairable bool
	}{
		{"abc", []raftcore.NodeID{1, 2, 3}, "none", false},
		{"abac", []raftcore.NodeID{1, 2, 3}, "a", true},
		{"abaC", []raftcore.NodeID{1, 2, 3}, "a", false},
		{"abac-", []raftcore.NodeID{1, 2, 3}, "a", false},
		{"abab", []raftcore.NodeID{1, 2, 3}, "a", false},
		{"aaab", []raftcore.NodeID{1, 2, 3}, "a", true},
		{"abc", []raftcore.NodeID{2}, "b", false},
		{"aab", []raftcore.NodeID{1, 2}, "a", true},
		{"aabbc", []raftcore.NodeID{1, 2, 3, 4, 5}, "none", false},
		{"aaabc", []raftcore.NodeID{1, 2, 3, 4, 5}, "a", false},
		{"aaabcc", []raftcore.NodeID{1, 2, 3, 4, 5}, "a", true},
		{"---", []raftcore.NodeID{1, 2, 3}, "", false},
	} {
		layout := layoutOf(c.racks)
		rack, critical := layout.RackWithMostVoters(c.voters)
		if !critical {
			rack = "none"
		}
		if repairable := layout.CanImproveRackTolerance(c.voters); rack != c.critical || repairable != c.repairable {
			t.Errorf("racks %s, voters %v: critical rack %q, repairable %v; want %q, %v",
				c.racks, c.voters, rack, repairable, c.critical, c.repairable)
		}
	}
}

func TestMetadataVotersMaxDependsOnRacks(t *testing.T) {
	// The order does not matter.
	for racks, want := range map[string]int{
		"aaabc":  3,
		"aabbc":  5,
		"aaabbb": 5,
		"aaabcd": 5,
		"aaabc-": 5,
		"aaabcC": 3,
		"-----":  5,
	} {
		if got := layoutOf(racks).MetadataVotersMax(); got != want {
			t.Errorf("MetadataVotersMax(racks %s) = %d, want %d", racks, got, want)
		}
	}
}
