package leadership

import (
	"cmp"
	"math"
	"slices"
)

const (
	// trafficMargin is the factor by which one rate must exceed another to count as higher. It absorbs
	// the noise of the measurements; see the package comment.
	trafficMargin = 1.2
	// A node's traffic is worth a transfer only if it exceeds the even share by this much.
	excessBytesPerSecondMin = 64 << 10
	// reliefFractionMin is the part of a node's traffic that must be able to move. It keeps small
	// partitions from leaving a node whose traffic comes from a partition that cannot move.
	reliefFractionMin = 0.05

	// A partition is too hot above both hotShares even shares and hotBytesPerSecondMin.
	hotShares            = 1.3
	hotBytesPerSecondMin = 5 << 20
)

// IsTooHot reports whether one partition has so much traffic that it overloads any node that leads it.
// share is the traffic of all leaders, divided by the number of nodes that can lead.
func IsTooHot(bytesPerSecond, share uint64) bool {
	return bytesPerSecond >= hotBytesPerSecondMin && float64(bytesPerSecond) > hotShares*float64(share)
}

// exchange is a transfer for traffic. If that alone would make the topic less even, partner is a
// partition of the same topic that moves in the other direction.
type exchange struct {
	option
	topic   *Topic
	partner *Group
}

func (e exchange) partnerWeight() float64 {
	if e.partner == nil {
		return 0
	}
	return e.partner.weight
}

// relief returns the traffic that the source loses.
func (e exchange) relief() float64 { return e.group.weight - e.partnerWeight() }

// evensTraffic reports whether e lowers the sum of the nodes' squared traffic, even if the rates are
// slightly wrong. A heavy partition needs a further quarter of its weight as a margin: its transfer
// disturbs many clients, and the rates of a few partitions vary more than the sum of many.
func (p *planner) evensTraffic(e exchange) bool {
	leaving, returning := e.group.weight, e.partnerWeight()
	return p.IsTrafficKnown && leaving > 2*returning &&
		p.traffic[e.from]-leaving > trafficMargin*(p.traffic[e.to]-returning)+leaving/4
}

// gain returns half of the amount by which e lowers that sum.
func (p *planner) gain(e exchange) float64 {
	return e.relief() * (p.traffic[e.from] - p.traffic[e.to] - e.relief())
}

// balanceTraffic plans one exchange that relieves the busiest node that it can, and reports whether it did.
func (p *planner) balanceTraffic() bool {
	if !p.IsTrafficKnown || p.isFull() {
		return false
	}

	sources, share := p.overloadedNodes()
	for _, source := range sources {
		e := p.bestExchange(source, share)
		if e.group == nil {
			continue
		}

		p.transfer(e.topic, e.group, e.to, ReasonTrafficBalance)
		if e.partner != nil {
			p.transfer(e.topic, e.partner, e.from, ReasonTrafficBalance)
		}
		return true
	}
	return false
}

// overloadedNodes returns the fit nodes with too much traffic, the busiest first, and a node's even share.
func (p *planner) overloadedNodes() (nodes []int, share float64) {
	sum, least := 0.0, math.Inf(1)
	for n, traffic := range p.traffic {
		if p.isFit(n) {
			nodes, sum, least = append(nodes, n), sum+traffic, min(least, traffic)
		}
	}

	share = sum / float64(max(1, len(nodes)))
	tolerated := max(trafficMargin*share, share+excessBytesPerSecondMin)
	if p.SkipsTolerance {
		tolerated = max(trafficMargin*least, share)
	}

	nodes = slices.DeleteFunc(nodes, func(n int) bool { return p.traffic[n] <= tolerated })
	slices.SortFunc(nodes, func(a, b int) int { return cmp.Or(cmp.Compare(p.traffic[b], p.traffic[a]), a-b) })
	return nodes, share
}

// bestExchange returns the exchange from source that evens out the traffic most, or the zero value.
func (p *planner) bestExchange(source int, share float64) (best exchange) {
	isBetter := func(e exchange) bool {
		return best.group == nil || cmp.Or(cmp.Compare(e.group.Activity, best.group.Activity),
			cmp.Compare(p.gain(best), p.gain(e)), p.compareDisturbance(e.option, best.option)) < 0
	}

	possibleRelief, partners := 0.0, make([]*Group, len(p.traffic))
	for i := range p.Topics {
		t, isCounted := &p.Topics[i], false
		for j := range t.Groups {
			g := &t.Groups[j]
			if g.weight == 0 || g.Leader != p.Nodes[source].ID || t.isUneven || !p.mayMoveForTraffic(g) {
				continue
			}

			if !isCounted {
				p.countLeadersOf(t)
				p.findPartners(partners, t, source)
				isCounted = true
			}

			relief := 0.0
			for _, id := range g.Successors {
				e, keepsTopicEven := p.newExchange(t, option{g, source, p.Nodes.index(id)}, partners)
				overfills := p.IsMovingReplicas && p.traffic[e.to]+e.relief()/2 > share
				if !keepsTopicEven || overfills || !p.evensTraffic(e) {
					continue
				}

				relief = max(relief, e.relief())
				if isBetter(e) {
					best = e
				}
			}
			possibleRelief += relief
		}
	}

	if possibleRelief < reliefFractionMin*p.traffic[source] {
		return exchange{}
	}
	return best
}

// mayMoveForTraffic lets a partition with locked jobs move only to fill a node.
func (p *planner) mayMoveForTraffic(g *Group) bool {
	return g.Activity != HasLockedJobs || p.SkipsTolerance
}

// findPartners sets partners, for each node, to its lightest partition of t that source could lead.
func (p *planner) findPartners(partners []*Group, t *Topic, source int) {
	clear(partners)
	for i := range t.Groups {
		g := &t.Groups[i]
		if !p.mayMoveForTraffic(g) || !slices.Contains(g.Successors, p.Nodes[source].ID) {
			continue
		}

		if n := p.Nodes.index(g.Leader); partners[n] == nil || g.weight < partners[n].weight {
			partners[n] = g
		}
	}
}

// newExchange adds a partner to o if the current topic t needs one.
func (p *planner) newExchange(t *Topic, o option, partners []*Group) (e exchange, keepsTopicEven bool) {
	if p.inTopic[o.from] > p.inTopic[o.to] {
		return exchange{o, t, nil}, true
	}
	return exchange{o, t, partners[o.to]}, partners[o.to] != nil
}
