package controller

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func (r *testCluster) countOpenMoves() (open int) {
	r.metadataStateMachine.State().Groups(func(g metadata.Group) bool {
		if g.Moving {
			open++
		}
		return true
	})
	return open
}

func TestMoveLimitGrowsWithCluster(t *testing.T) {
	const nodes = 15
	r := newTestCluster(t, 0, make([]string, nodes)...)
	r.createTopic("t", 150, 3)
	r.tick(40)
	r.blockReplicaMoves = true
	for _, n := range []uint64{6, 10, 14} {
		r.drainNode(n)
	}
	r.tick(200)

	if got, want := r.countOpenMoves(), nodes*clusterMovesPerLiveNode; got != want {
		t.Errorf("%d nodes run %d concurrent moves, want %d", nodes, got, want)
	}
}

func TestMovesAreLimitedPerNode(t *testing.T) {
	for _, c := range []struct {
		bottleneck string
		replicas   uint32
		racks      []string
	}{
		{"sender", 1, make([]string, 8)},
		{"receiver", 3, []string{"a", "b", "a", "b", "a", "b", "c", "c"}},
	} {
		r := newTestCluster(t, 0, c.racks...)
		r.createTopic("t", 120, c.replicas)
		r.tick(40)
		r.blockReplicaMoves = true
		r.drainNode(8)
		r.tick(200)

		if got := r.countOpenMoves(); got != movesPerNodeMax {
			t.Errorf("a drain with one %s runs %d concurrent moves, want %d", c.bottleneck, got, movesPerNodeMax)
		}
	}
}
