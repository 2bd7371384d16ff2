package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// With random racks, topics, preferences and failures, moves and transfers must end. The leaders must then
// be in the best possible racks, and as even as their replicas allow.
func TestPlacementSettlesEvenly(t *testing.T) {
	seeds := uint64(100)
	if testing.Short() {
		seeds = 10
	}

	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := randomCluster{rnd: rand.New(rand.NewPCG(seed, 0))}
			r.build(t)
			for range 1 + r.rnd.IntN(5) {
				r.disturb()
				r.tick(r.rnd.IntN(8 * testMinute))
			}

			r.mustBecomeIdle()
			for _, groups := range r.topics {
				r.checkLeaders(groups)
			}
		})
	}
}

type randomCluster struct {
	*testCluster
	rnd       *rand.Rand
	rackNames string
	topics    [][]raftcore.GroupID // the coordinators come first
}

func (r *randomCluster) randomRacks(count int) (racks string) {
	for range count {
		racks += string(r.rackNames[r.rnd.IntN(len(r.rackNames))])
	}
	return racks
}

func (r *randomCluster) build(t *testing.T) {
	r.rackNames = []string{"-", "ab", "abc", "abcd"}[r.rnd.IntN(4)]
	cluster, coordinators := newClusterAt(t, raftcore.LatestSupportedVersion, r.randomRacks(3+r.rnd.IntN(4)))
	r.testCluster, r.topics = cluster, [][]raftcore.GroupID{coordinators}

	for i := range 1 + r.rnd.IntN(5) {
		groups := r.createTopic(fmt.Sprint("t", i), uint32(1+r.rnd.IntN(15)), uint32(1+r.rnd.IntN(3)))
		r.topics = append(r.topics, groups)
		for _, g := range groups {
			r.groups[g].isBusy = r.rnd.IntN(3) == 0
			r.groups[g].bytesPerSecond = []uint64{0, 0, 2e3, 1e5, 1e6}[r.rnd.IntN(5)]
		}
		if r.rnd.IntN(2) == 0 {
			r.setRandomPreference()
		}
	}
}

func (r *randomCluster) setRandomPreference() {
	forms := []string{"racks:%c,%[1]c", "racks:%c,%c", "ordered_racks:%c,%c"}
	r.setPreference(r.topics[1+r.rnd.IntN(len(r.topics)-1)],
		fmt.Sprintf(forms[r.rnd.IntN(len(forms))], 'a'+r.rnd.IntN(5), 'a'+r.rnd.IntN(5)))
}

// disturb never stops node 1, which runs the controller.
func (r *randomCluster) disturb() {
	node := raftcore.NodeID(2 + r.rnd.IntN(len(r.metadataStateMachine.State().Nodes())-1))
	switch r.rnd.IntN(6) {
	case 0:
		r.joinNodes(splitRacks(r.randomRacks(1 + r.rnd.IntN(3)))...)
	case 1:
		clear(r.ticksSinceLastMessage)
		r.ticksSinceLastMessage[node] = 20
		r.failOver(node)
	case 2:
		clear(r.ticksSinceLastMessage)
		r.demotedNodes = nil
	case 3:
		r.demotedNodes = []raftcore.NodeID{node}
	case 4:
		r.setRandomPreference()
	case 5:
		for _, id := range slices.Concat(r.topics...) {
			g := r.groups[id]
			if m := g.members[r.rnd.IntN(len(g.members))]; r.ticksSinceLastMessage[m.Node] == 0 {
				g.leader, g.term = m.Node, g.term+1
			}
		}
	}
}

// allowedLeaders returns the fit nodes of a Raft group that are in its best rack.
func (r *randomCluster) allowedLeaders(id raftcore.GroupID) (nodes []raftcore.NodeID) {
	meta := r.metadataStateMachine.State()
	for _, m := range r.groups[id].members {
		if r.ticksSinceLastMessage[m.Node] == 0 && !slices.Contains(r.demotedNodes, m.Node) {
			nodes = append(nodes, m.Node)
		}
	}

	racks, p := metadata.NewRackLayout(meta.Nodes()), meta.LeaderPreference(r.topicOf([]raftcore.GroupID{id}))
	best := racks.BestRank(nodes, p)
	return slices.DeleteFunc(nodes, func(n raftcore.NodeID) bool { return p.Rank(racks.Rack(n)) > best })
}

func (r *randomCluster) checkLeaders(groups []raftcore.GroupID) {
	_, leaders := r.countByNode(groups)
	// canPass[a][b] is true if transfers can take a leader from node a+1 and give one to node b+1.
	canPass := make([][]bool, len(leaders))
	for a := range canPass {
		canPass[a] = make([]bool, len(leaders))
	}

	for _, id := range groups {
		leader, allowed := r.groups[id].leader, r.allowedLeaders(id)
		if len(allowed) > 0 && !slices.Contains(allowed, leader) {
			r.t.Errorf("node %d leads Raft group %d, want one of %v", leader, id, allowed)
		}
		for _, n := range allowed {
			canPass[leader-1][n-1] = true
		}
	}

	for via := range leaders {
		for a := range leaders {
			for b := range leaders {
				canPass[a][b] = canPass[a][b] || canPass[a][via] && canPass[via][b]
				if canPass[a][b] && leaders[a]-leaders[b] > 1 {
					r.t.Fatalf("topic %s has the leaders %v, want one passed from node %d to node %d",
						r.topicOf(groups).GetName(), leaders, a+1, b+1)
				}
			}
		}
	}
}
