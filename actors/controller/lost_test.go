package controller

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Partitions whose only replica was on a dead node have no leader and can never move. They must not
// count toward the limit on concurrent replica moves.
func TestLeaderlessPartitionsDoNotBlockMoves(t *testing.T) {
	r := newTestCluster(t, 80, "", "", "", "")
	r.createTopic("one", 4*(movesPerNodeMax+1), 1)
	groups := r.createTopic("three", 4, 3)
	r.tick(40)
	r.ticksSinceLastMessage[4] = 1

	for id, g := range r.groups {
		if g.leader != 4 {
			continue
		}

		if len(g.members) == 1 {
			delete(r.groups, id)
		} else {
			g.leader = g.members[1].Node
			g.term = g.term + 1
		}
	}

	r.tick(300)
	for _, id := range groups {
		g, _ := r.metadataStateMachine.State().Group(id)
		if g.Moving ||
			slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return m.Node == raftcore.NodeID(4) }) {
			t.Errorf("after node 4 died, group %d has replicas %v (moving: %v), want it stable and off node 4",
				id, g.Current, g.Moving)
		}
	}
}
