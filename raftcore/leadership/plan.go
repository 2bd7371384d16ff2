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
}

// Cluster is the input of Plan.
type Cluster struct {
	Nodes  Nodes
	Topics []Topic
	// CountsInTotals reports whether a Raft group takes part in the balancing of the nodes' totals.
	CountsInTotals func(*Topic, *Group) bool
	// TotalsHaveWaited is true if the totals have been uneven for long enough to be balanced.
	TotalsHaveWaited bool
	// SkipsTolerance is true shortly after a node has become fit or has gained a replica. Plan then
	// neither waits nor tolerates an imbalance.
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
}

// Plan returns the next leadership transfers. It modifies the Raft groups of c.
func Plan(c Cluster) Result {
	p := &planner{Cluster: c, inTopic: c.Nodes.newCounts(), busy: c.Nodes.newCounts(), total: c.Nodes.newCounts()}
	p.countTotals()

	for i := range c.Topics {
		t := &c.Topics[i]
		p.countLeadersOf(t)
		p.moveToBestLeaders(t)
		p.balanceTopic(t)
	}

	// Other transfers change the totals, and may even them out.
	if len(p.Transfers) == 0 {
		for p.balanceTotals() {
		}
	}
	return p.Result
}

// counts holds a number for each node, by its index in Nodes. The last element is for unknown nodes.
type counts []int

func (nodes Nodes) newCounts() counts { return make(counts, len(nodes)+1) }

func (c counts) move(from, to int) { c[from], c[to] = c[from]-1, c[to]+1 }

// planner holds the leader counts after the transfers planned so far.
type planner struct {
	Cluster
	Result
	// inTopic counts the leaders of the topic that countLeadersOf was last called for.
	inTopic     counts
	busy, total counts
}

func (p *planner) isFull() bool { return len(p.Transfers) >= p.TransfersMax }

func (p *planner) isFit(node int) bool { return node < len(p.Nodes) && p.Nodes[node].Condition == Fit }

func (p *planner) countTotals() {
	for i := range p.Topics {
		t := &p.Topics[i]
		for j := range t.Groups {
			if g := &t.Groups[j]; p.CountsInTotals(t, g) {
				node := p.Nodes.index(g.Leader)
				p.total[node]++
				if g.Activity != Idle {
					p.busy[node]++
				}
			}
		}
	}
}

func (p *planner) countLeadersOf(t *Topic) {
	clear(p.inTopic)
	for i := range t.Groups {
		p.inTopic[p.Nodes.index(t.Groups[i].Leader)]++
	}
}

// compareLoad orders two nodes by their leaders of the current topic, and then by their totals.
func (p *planner) compareLoad(a, b int) int {
	return cmp.Or(p.inTopic[a]-p.inTopic[b], p.busy[a]-p.busy[b], p.total[a]-p.total[b], a-b)
}

// transfer plans a transfer in the current topic t. No plan moves a leader twice.
func (p *planner) transfer(t *Topic, g *Group, to int, why Reason) {
	from := p.Nodes.index(g.Leader)
	p.inTopic.move(from, to)
	if p.CountsInTotals(t, g) {
		p.total.move(from, to)
		if g.Activity != Idle {
			p.busy.move(from, to)
		}
	}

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

// compareDisturbance prefers an idle Raft group, then a transfer to the first replica, and then the
// newest Raft group, which is the least likely to have long-lived clients.
func (p *planner) compareDisturbance(a, b option) int {
	avoidsFirstReplica := func(o option) int {
		if p.Nodes[o.to].ID == o.group.FirstReplica {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(a.group.Activity, b.group.Activity), avoidsFirstReplica(a)-avoidsFirstReplica(b),
		cmp.Compare(b.group.ID, a.group.ID))
}
