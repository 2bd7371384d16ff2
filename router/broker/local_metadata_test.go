package broker

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

func TestKafkaMetadataHidesRebalancingMove(t *testing.T) {
	g := metadata.Group{Current: []metadata.Member{{ID: 1, Node: 1}, {ID: 2, Node: 2}}, Moving: true,
		Open: metadata.Target{Voters: []metadata.Member{{ID: 1, Node: 1}, {ID: 3, Node: 3}}}}
	if v := describePlacement(g, dispatch.Leader{Node: 1}); !v.Moving || !slices.Equal(v.Adding, []raftcore.NodeID{3}) {
		t.Errorf("describePlacement(operator's move) = %+v, want Moving with Adding [3]", v)
	}

	g.Open.Reason = metav1.MoveReason_MOVE_REASON_REPLICA_COUNT
	for leader, want := range [][]raftcore.NodeID{0: {1, 2}, 1: {1, 2}, 2: {1, 2}, 3: {1, 3}} {
		v := describePlacement(g, dispatch.Leader{Node: raftcore.NodeID(leader)})
		if v.Moving || len(v.Adding)+len(v.Removing) > 0 || !slices.Equal(v.Replicas, want) {
			t.Errorf("describePlacement(automatic move, leader %d) = %+v, want replicas %v and no visible move",
				leader, v, want)
		}
	}
}
