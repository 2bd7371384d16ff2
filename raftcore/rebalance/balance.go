package rebalance

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// EvensOut reports whether a move with a balancing reason is worthwhile. topicGap and totalGap are the
// source's replica counts minus the destination's, for the topic and for all topics.
func EvensOut(reason metav1.MoveReason, topicGap, totalGap int) bool {
	return topicGap >= 1 && totalGap >= 2 || topicGap >= 2 && reason == metav1.MoveReason_MOVE_REASON_TOPIC
}

// plannedTopic is a topic with several partitions. A nil pointer stands for a topic with one.
type plannedTopic struct {
	groups        []*Group
	replicaCounts []int32 // by plannedNode.index
}

// gap returns how many more replicas of t the source of a possible move has than the destination.
func (t *plannedTopic) gap(from, to *plannedNode) int {
	if t == nil {
		return 1
	}
	return int(t.replicaCounts[from.index] - t.replicaCounts[to.index])
}

// compareLoad orders nodes by their replicas of t, and then by all their replicas.
func (t *plannedTopic) compareLoad(a, b *plannedNode) int {
	if t != nil && t.gap(a, b) != 0 {
		return t.gap(a, b)
	}
	return cmp.Or(cmp.Compare(a.replicaCount, b.replicaCount), cmp.Compare(a.ID, b.ID))
}

// groupByTopic counts the replicas of each topic. The Raft groups of a topic must be adjacent.
func (p *planner) groupByTopic(groups []Group) {
	for len(groups) > 0 {
		count := 1
		for count < len(groups) && groups[count].Topic == groups[0].Topic {
			count++
		}

		if count > 1 {
			p.addTopic(groups[:count])
		}
		groups = groups[count:]
	}
}

func (p *planner) addTopic(groups []Group) {
	t := &plannedTopic{replicaCounts: make([]int32, len(p.nodes)), groups: make([]*Group, 0, len(groups))}
	for i := range groups {
		g := &groups[i]
		g.topic = t
		if !g.Immovable {
			t.groups = append(t.groups, g)
		}

		for _, id := range g.Nodes {
			if n := p.nodeByID[id]; n != nil {
				t.replicaCounts[n.index]++
			}
		}
	}
	p.topics = append(p.topics, t)
}

// planBalancingMoves evens out each topic, and the nodes' totals. The moves that help the totals come
// first, because an upgraded cluster may not make the others.
func (p *planner) planBalancingMoves() {
	if len(p.nodes) < 2 {
		return
	}

	for _, reason := range [...]metav1.MoveReason{
		metav1.MoveReason_MOVE_REASON_REPLICA_COUNT, metav1.MoveReason_MOVE_REASON_TOPIC,
	} {
		planned := len(p.moves)
		for _, t := range p.topics {
			p.evenOutTopic(t, reason)
		}

		if reason == metav1.MoveReason_MOVE_REASON_REPLICA_COUNT || len(p.moves) > planned {
			p.evenOutTotals(reason)
		}
	}
}

func (p *planner) evenOutTopic(t *plannedTopic, reason metav1.MoveReason) {
	if slices.Max(t.replicaCounts)-slices.Min(t.replicaCounts) < 2 {
		return
	}

	// A nil list of candidates means that the node has not been a source yet.
	candidates := make([][]*Group, len(p.nodes))
	p.evenOut(t, reason, func(n *plannedNode) []*Group {
		if candidates[n.index] == nil {
			candidates[n.index] = make([]*Group, 0, t.replicaCounts[n.index])
			for _, g := range t.groups {
				if slices.Contains(g.Nodes, n.ID) {
					candidates[n.index] = append(candidates[n.index], g)
				}
			}
			sortCandidates(candidates[n.index], n.ID)
		}
		return candidates[n.index]
	})
}

func (p *planner) evenOutTotals(reason metav1.MoveReason) {
	isSorted := make([]bool, len(p.nodes))
	p.evenOut(nil, reason, func(n *plannedNode) []*Group {
		if !isSorted[n.index] {
			isSorted[n.index] = true
			sortCandidates(n.movableGroups, n.ID)
		}
		return n.movableGroups
	})
}

// evenOut moves replicas from the nodes that have the most to those that have the fewest: of topic t,
// or in total if t is nil. candidates must always return the same list for a node.
func (p *planner) evenOut(t *plannedTopic, reason metav1.MoveReason, candidates func(*plannedNode) []*Group) {
	// examined maps each (source, destination) pair of nodes to the number of the source's replicas
	// that were already considered for that move. No replica is considered twice for the same pair,
	// which bounds the cost of planning.
	examined := map[[2]int]int{}
	for p.planOneBalancingMove(t, reason, candidates, examined) {
	}
}

func (p *planner) planOneBalancingMove(
	t *plannedTopic, reason metav1.MoveReason, candidates func(*plannedNode) []*Group, examined map[[2]int]int,
) bool {
	slices.SortFunc(p.nodes, t.compareLoad)
	emptiest := p.lowestDiskUsage()
	for _, from := range slices.Backward(p.nodes) {
		for _, to := range p.nodes {
			totalGap := from.replicaCount - to.replicaCount
			if t == nil && totalGap < 2 || t != nil && t.gap(from, to) < 2 {
				break
			}
			if !EvensOut(reason, t.gap(from, to), totalGap) {
				continue
			}

			pair, groups := [2]int{from.index, to.index}, candidates(from)
			i := slices.IndexFunc(groups[examined[pair]:], func(g *Group) bool {
				return !g.IsYoung && EvensOut(reason, g.topic.gap(from, to), totalGap) &&
					p.mayMoveForBalance(g, from, to, emptiest)
			})
			if i < 0 {
				examined[pair] = len(groups)
				continue
			}

			examined[pair] += i + 1
			p.addMove(groups[examined[pair]-1], from, to, reason)
			return true
		}
	}
	return false
}

// sortCandidates puts the replicas of node n first whose move disturbs clients least. Otherwise the order
// is pseudo-random, so that successive moves affect different Raft groups and can run concurrently.
func sortCandidates(groups []*Group, n raftcore.NodeID) {
	disturbance := func(g *Group) (d int) {
		if g.IsBusy {
			d += 2
		}
		if g.Leader == n {
			d++
		}
		return d
	}

	slices.SortFunc(groups, func(a, b *Group) int {
		return cmp.Or(disturbance(a)-disturbance(b), cmp.Compare(shuffleKey(a.ID, n), shuffleKey(b.ID, n)))
	})
}

// shuffleKey returns a pseudo-random sort key for Raft group g on node n. Different Raft groups on
// the same node get different keys.
func shuffleKey(g raftcore.GroupID, n raftcore.NodeID) uint64 {
	const odd = 0x9e3779b97f4a7c15 // multiplying by an odd number permutes the 64-bit integers
	x := (uint64(g) + uint64(n)<<32) * odd
	return (x ^ x>>32) * odd
}
