package leadership

import (
	"cmp"
	"math"
)

// tolerancePercent is the difference between two nodes' totals that is not worth a transfer, as a
// percentage of the average.
const tolerancePercent = 10

// scale compares the nodes by their leader counts.
type scale struct {
	counts
	gapMin int // the smallest difference that justifies a transfer
	share  int // a node with this many leaders gets no more
	// isEven is true if no two fit nodes differ by gapMin.
	isEven bool
}

func (p *planner) newScale(c counts) scale {
	sum, fitNodes, fewest, most := 0, 0, math.MaxInt, 0
	for n, count := range c {
		sum += count
		if p.isFit(n) {
			fitNodes, fewest, most = fitNodes+1, min(fewest, count), max(most, count)
		}
	}

	s := scale{counts: c, gapMin: 2, share: math.MaxInt}
	average := sum / max(1, fitNodes)
	if !p.SkipsTolerance {
		s.gapMin = max(s.gapMin, average*tolerancePercent/100+1)
	}
	if p.IsMovingReplicas {
		s.share = max(1, average)
	}
	s.isEven = most-fewest < s.gapMin
	return s
}

func (s scale) gap(o option) int { return s.counts[o.from] - s.counts[o.to] }

func (s scale) justifies(o option) bool { return s.gap(o) >= s.gapMin && s.counts[o.to] < s.share }

// balanceTotals plans one transfer that evens out the nodes' totals, and reports whether it did.
//
// A busy partition is the last resort. It moves only if that also evens out the traffic, so idle topics
// that come and go never disturb it. Partitions with locked jobs stay.
func (p *planner) balanceTotals() bool {
	t, o := p.bestOption(p.newScale(p.total), func(o option) bool {
		return o.group.weight == 0 || o.group.Activity != HasLockedJobs && p.evensTraffic(exchange{option: o})
	})
	if t == nil {
		return false
	}

	p.HasUnevenTotals = true
	if p.isFull() || !p.TotalsHaveWaited && !p.SkipsTolerance {
		return false
	}
	p.transfer(t, o.group, o.to, ReasonTotalBalance)
	return true
}

// bestOption returns the allowed transfer that s justifies best, among those that make their topic no
// less even. The topic is nil if there is none.
func (p *planner) bestOption(s scale, isAllowed func(option) bool) (topic *Topic, best option) {
	if s.isEven {
		return nil, best
	}

	isBetter := func(o option) bool {
		return topic == nil || cmp.Or(cmp.Compare(o.group.Activity, best.group.Activity), s.gap(best)-s.gap(o),
			p.compareDisturbance(o, best)) < 0
	}
	for i := range p.Topics {
		t, isCounted := &p.Topics[i], false
		for j := range t.Groups {
			g := &t.Groups[j]
			from := p.Nodes.index(g.Leader)
			for _, id := range g.Successors {
				o := option{g, from, p.Nodes.index(id)}
				if !s.justifies(o) || !isAllowed(o) || !p.CountsInTotals(t, g) || !isBetter(o) {
					continue
				}

				if !isCounted {
					p.countLeadersOf(t)
					isCounted = true
				}
				if p.inTopic[o.from] > p.inTopic[o.to] {
					topic, best = t, o
				}
			}
		}
	}
	return topic, best
}
