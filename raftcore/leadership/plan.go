package leadership

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Topic holds the Raft groups of one topic, or the coordinators.
type Topic struct {
	ID         uint64
	Preference Preference
	Groups     []Group
	// HasWaited is true if the topic has been uneven for long enough to be balanced.
	HasWaited bool
	// AwaitsLeaders is true if Groups lacks a new Raft group whose leader is not known yet. The topic
	// may then only look uneven.
	AwaitsLeaders bool

	isUneven bool // set by Plan
}

// Cluster is the input of Plan.
type Cluster struct {
	Nodes  Nodes
	Topics []Topic
	// CountsInTotals reports whether a Raft group takes part in the balancing of the nodes' totals.
	CountsInTotals func(*Topic, *Group) bool
	// TotalsHaveWaited is true if the totals have been uneven for long enough to be balanced.
	TotalsHaveWaited bool
	// IsTrafficKnown is false while the traffic of some Raft group has yet to be measured. Only the
	// ranks and the topics' leader counts then move a busy partition.
	IsTrafficKnown bool
	// MayBalanceTraffic is true if the transfers for traffic may start. Otherwise they are only proposed.
	MayBalanceTraffic bool
	// SkipsTolerance is true shortly after a node has become fit or has gained a replica. Plan then
	// neither waits for uneven counts nor tolerates an imbalance.
	SkipsTolerance bool
	// IsMovingReplicas is true while rebalancing runs. No node then gets more than an even share,
	// which it would later have to pass on.
	IsMovingReplicas bool
	// TransfersMax limits a plan. The last chain of transfers may exceed it.
	TransfersMax int
}

// Transfer moves the leadership of a Raft group.
type Transfer struct {
	Group  raftcore.GroupID
	To     raftcore.NodeID
	Reason Reason
}

// Result is the output of Plan.
type Result struct {
	Transfers []Transfer
	// UnevenTopics and HasUnevenTotals report the imbalances that transfers could reduce, whether or
	// not they have waited.
	UnevenTopics    []uint64
	HasUnevenTotals bool
	// Proposed lists the transfers that wait for MayBalanceTraffic. It is empty if there are Transfers.
	Proposed []Transfer
}

// Plan returns the next leadership transfers. It modifies the Raft groups of c.
func Plan(c Cluster) Result {
	p := &planner{Cluster: c, inTopic: c.Nodes.newCounts(), total: c.Nodes.newCounts(),
		traffic: make([]float64, len(c.Nodes)+1)}
	p.countTotals()

	for i := range c.Topics {
		t := &c.Topics[i]
		p.countLeadersOf(t)
		p.moveToBestLeaders(t)
		p.balanceTopic(t)
	}

	// Other transfers change the totals, and may even them out.
	if len(p.Transfers) > 0 {
		return p.Result
	}

	for c.MayBalanceTraffic && p.balanceTraffic() {
	}
	for p.balanceTotals() {
	}

	if !c.MayBalanceTraffic && len(p.Transfers) == 0 {
		for p.balanceTraffic() {
		}
		p.Proposed, p.Transfers = p.Transfers, nil
	}
	return p.Result
}

// counts holds a number for each node, by its index in Nodes. The last element is for unknown nodes.
type counts []int

func (nodes Nodes) newCounts() counts { return make(counts, len(nodes)+1) }

func (c counts) move(from, to int) { c[from], c[to] = c[from]-1, c[to]+1 }

// planner holds the leader counts and the traffic after the transfers planned so far.
type planner struct {
	Cluster
	Result
	// inTopic counts the leaders of the topic that countLeadersOf was last called for.
	inTopic counts
	total   counts
	traffic []float64 // the sum of the leaders' weights, indexed like counts
}

func (p *planner) isFull() bool { return len(p.Transfers) >= p.TransfersMax }

func (p *planner) isFit(node int) bool { return node < len(p.Nodes) && p.Nodes[node].Condition == Fit }

func (p *planner) countTotals() {
	for i := range p.Topics {
		t := &p.Topics[i]
		for j := range t.Groups {
			g := &t.Groups[j]
			node := p.Nodes.index(g.Leader)
			g.weight = float64(g.BytesPerSecond)
			if p.CountsInTotals(t, g) {
				p.total[node]++
				if g.Activity != Idle {
					g.weight = max(g.weight, 1) // spreads the partitions that are used only now and then
				}
			}
			p.traffic[node] += g.weight
		}
	}
}

func (p *planner) countLeadersOf(t *Topic) {
	clear(p.inTopic)
	for i := range t.Groups {
		p.inTopic[p.Nodes.index(t.Groups[i].Leader)]++
	}
}

// compareLoad orders two nodes by their leaders of the current topic, and then by their traffic and totals.
func (p *planner) compareLoad(a, b int) int {
	return cmp.Or(p.inTopic[a]-p.inTopic[b], cmp.Compare(p.traffic[a], p.traffic[b]), p.total[a]-p.total[b], a-b)
}

// transfer plans a transfer in the current topic t. No plan moves a leader twice.
func (p *planner) transfer(t *Topic, g *Group, to int, why Reason) {
	from := p.Nodes.index(g.Leader)
	p.inTopic.move(from, to)
	if p.CountsInTotals(t, g) {
		p.total.move(from, to)
	}
	p.traffic[from] -= g.weight
	p.traffic[to] += g.weight

	g.Leader, g.Successors = p.Nodes[to].ID, nil
	p.Transfers = append(p.Transfers, Transfer{g.ID, g.Leader, why})
}

// moveToBestLeaders moves the leaders that have a better successor. It leaves each Raft group only
// the successors that balancing may use.
func (p *planner) moveToBestLeaders(t *Topic) {
	for i := range t.Groups {
		g := &t.Groups[i]
		best, why := p.Nodes.BestLeaders(g, t.Preference)

		g.Successors = nil
		switch {
		case why == ReasonUnknown && p.isFit(p.Nodes.index(g.Leader)):
			g.Successors = best
		case why != ReasonUnknown && !p.isFull():
			to := slices.MinFunc(best, func(a, b raftcore.NodeID) int {
				return p.compareLoad(p.Nodes.index(a), p.Nodes.index(b))
			})
			p.transfer(t, g, p.Nodes.index(to), why)
		}
	}
}

// option is a possible transfer.
type option struct {
	group    *Group
	from, to int
}

// compareDisturbance prefers an idle Raft group, then less traffic, then a transfer to the first replica,
// and then the newest Raft group, which is the least likely to have long-lived clients.
func (p *planner) compareDisturbance(a, b option) int {
	avoidsFirstReplica := func(o option) int {
		if p.Nodes[o.to].ID == o.group.FirstReplica {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(a.group.Activity, b.group.Activity), cmp.Compare(a.group.weight, b.group.weight),
		avoidsFirstReplica(a)-avoidsFirstReplica(b), cmp.Compare(b.group.ID, a.group.ID))
}
