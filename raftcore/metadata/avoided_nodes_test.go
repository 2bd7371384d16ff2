package metadata

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestNodesToAvoidKeepsRackSpread(t *testing.T) {
	for _, tt := range []struct {
		racks       string
		unavailable []uint64
		low         []raftcore.NodeID
		want        []uint64
	}{
		{"aaa", nil, []raftcore.NodeID{1}, nil},
		{"aaaa", nil, []raftcore.NodeID{2, 1}, []uint64{2}},
		{"aaaa", nil, []raftcore.NodeID{1, 2, 3, 4}, nil},
		{"abcd", nil, []raftcore.NodeID{3}, []uint64{3}},
		{"abcab", nil, []raftcore.NodeID{3, 4}, []uint64{4}},
		{"abcabc", []uint64{6}, []raftcore.NodeID{6, 3}, []uint64{6}},
	} {
		s := new(State)
		for i, rack := range tt.racks {
			s.nodes = append(s.nodes, &metav1.Node{NodeId: uint64(i + 1), Rack: string(rack)})
		}

		if got := s.NodesToAvoid(3, tt.unavailable, tt.low); !slices.Equal(got, tt.want) {
			t.Errorf("racks %s: NodesToAvoid(3, %v, %v) = %v, want %v", tt.racks, tt.unavailable, tt.low, got, tt.want)
		}
	}
}
