package leadership

import (
	"math"
	"slices"
)

// balanceTopic evens out the leaders of the current topic t.
func (p *planner) balanceTopic(t *Topic) {
	chain := p.findChain(t)
	t.isUneven = chain != nil
	if !t.isUneven || t.AwaitsLeaders {
		return
	}

	p.UnevenTopics = append(p.UnevenTopics, t.ID)
	for chain != nil && !p.isFull() && (t.HasWaited || p.SkipsTolerance) {
		for _, o := range chain {
			p.transfer(t, o.group, o.to, ReasonTopicBalance)
		}
		chain = p.findChain(t)
	}
}

// findChain returns transfers that together take one leader from a node, and give one to a node that
// has at least two fewer. The chain has several transfers if those nodes share no partition. If there is
// no chain, the topic is as even as its successors allow.
func (p *planner) findChain(t *Topic) []option {
	if len(t.Groups) < 2 {
		return nil
	}

	sources := p.nodesWithSurplus(t)
	if len(sources) == 0 {
		return nil
	}

	s := chainSearch{planner: p, led: make([][]*Group, len(p.inTopic)), arrivals: make([]option, len(p.Nodes)),
		isVisited: make([]bool, len(p.Nodes))}
	for i := range t.Groups {
		node := p.Nodes.index(t.Groups[i].Leader)
		s.led[node] = append(s.led[node], &t.Groups[i])
	}

	share := p.topicShare(t)
	for _, source := range sources {
		// A node that a complete search has visited leads to no destination for a smaller source either.
		if p.IsMovingReplicas {
			clear(s.isVisited)
			clear(s.arrivals)
		} else if s.isVisited[source] {
			continue
		}
		if chain := s.from(source, min(p.inTopic[source]-2, share-1)); chain != nil {
			return chain
		}
	}
	return nil
}

// nodesWithSurplus returns the fit nodes that lead at least two more partitions of t than another fit
// node, with the largest surplus first.
func (p *planner) nodesWithSurplus(t *Topic) (nodes []int) {
	fewest := len(t.Groups)
	for n := range p.Nodes {
		if p.isFit(n) {
			fewest = min(fewest, p.inTopic[n])
		}
	}

	for n := range p.Nodes {
		if p.isFit(n) && p.inTopic[n]-fewest >= 2 {
			nodes = append(nodes, n)
		}
	}
	slices.SortFunc(nodes, func(a, b int) int { return p.compareLoad(b, a) })
	return nodes
}

// topicShare returns the number of leaders of t up to which a node may be filled.
func (p *planner) topicShare(t *Topic) int {
	if !p.IsMovingReplicas {
		return math.MaxInt
	}

	bestRank, count := math.MaxInt, 0
	for _, n := range p.Nodes {
		switch rank := t.Preference.Rank(n.Rack); {
		case n.Condition != Fit:
		case rank < bestRank:
			bestRank, count = rank, 1
		case rank == bestRank:
			count++
		}
	}
	return (len(t.Groups) + count - 1) / count
}

// chainSearch is a breadth-first search over the nodes. Each possible transfer is an edge.
type chainSearch struct {
	*planner
	led       [][]*Group // by node
	arrivals  []option   // the transfer by which the search reached each node
	isVisited []bool
}

// from returns a shortest chain from source to a node with at most leadersMax leaders, or nil.
func (s *chainSearch) from(source, leadersMax int) (chain []option) {
	s.isVisited[source] = true
	for reached := s.expand([]int{source}); len(reached) > 0; reached = s.expand(reached) {
		if end := slices.MinFunc(reached, s.compareLoad); s.inTopic[end] <= leadersMax {
			for ; end != source; end = s.arrivals[end].from {
				chain = append(chain, s.arrivals[end])
			}
			return chain
		}
		if s.IsMovingReplicas {
			break // the moves will probably allow a single transfer
		}
	}
	return nil
}

// expand visits and returns the nodes that are one transfer away from the given ones.
func (s *chainSearch) expand(nodes []int) (reached []int) {
	for _, from := range nodes {
		for _, g := range s.led[from] {
			for _, id := range g.Successors {
				o := option{g, from, s.Nodes.index(id)}
				switch arrival := &s.arrivals[o.to]; {
				case s.isVisited[o.to]:
				case arrival.group == nil:
					*arrival, reached = o, append(reached, o.to)
				case s.compareDisturbance(o, *arrival) < 0:
					*arrival = o
				}
			}
		}
	}

	for _, n := range reached {
		s.isVisited[n] = true
	}
	return reached
}
