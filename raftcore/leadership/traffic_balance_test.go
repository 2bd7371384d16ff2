package leadership

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// loadedTopic returns a topic with a partition for each pair of a leader and a rate in kB/s. Its Raft
// groups have the IDs from 10*id on.
func loadedTopic(id uint64, leadersAndRates ...uint64) Topic {
	t := Topic{ID: id}
	for pair := range slices.Chunk(leadersAndRates, 2) {
		leader := raftcore.NodeID(pair[0])
		t.Groups = append(t.Groups, Group{
			ID: raftcore.GroupID(10*int(id) + len(t.Groups)), Leader: leader, Activity: Busy,
			Successors:     slices.DeleteFunc(ids{1, 2, 3}, func(n raftcore.NodeID) bool { return n == leader }),
			BytesPerSecond: 1000 * pair[1],
		})
	}
	return t
}

// loadedSingles returns topics of one partition, with the given rates on the nodes 1, 2 and 3.
func loadedSingles(ratesByNode ...[]uint64) (topics []Topic) {
	for i, rates := range ratesByNode {
		for _, rate := range rates {
			topics = append(topics, loadedTopic(uint64(len(topics)+1), uint64(i+1), rate))
		}
	}
	return topics
}

func TestPlanBalancesTraffic(t *testing.T) {
	type rates = []uint64
	skewed := func() []Topic { return loadedSingles(rates{190, 190, 190}, rates{2, 2, 2}, rates{2, 2, 2}) }
	for _, tt := range []struct {
		name   string
		topics []Topic
		change func(*Cluster)
		want   string // the transfers, and the proposed ones
	}{
		{"skewed", skewed(), nil, "[{30 2 traffic_balance} {20 3 traffic_balance}] []"},
		{"not lasting", skewed(), func(c *Cluster) { c.MayBalanceTraffic = false },
			"[] [{30 2 traffic_balance} {20 3 traffic_balance}]"},
		{"not measured", skewed(), func(c *Cluster) { c.IsTrafficKnown = false }, "[] []"},
		{"unready destination", skewed(), func(c *Cluster) { c.Nodes[1].Condition = Unready },
			"[{30 3 traffic_balance}] []"},
		{"pinned and locked", skewed(), func(c *Cluster) {
			c.Topics[1].Groups[0].Activity = HasLockedJobs
			c.Topics[2].Groups[0].IsPinned, c.Topics[2].Groups[0].FirstReplica = true, 1
		}, "[{10 2 traffic_balance}] []"},
		{"preferred rack", skewed(), func(c *Cluster) {
			c.Nodes[0].Rack = "a"
			for i := range 3 {
				c.Topics[i].Preference.Racks = []string{"a"}
			}
		}, "[] []"},
		{"trivial load", loadedSingles(rates{20, 20, 20}, rates{1, 1, 1}, rates{1, 1, 1}), nil, "[] []"},
		{"four similar on three nodes", loadedSingles(rates{1150, 1150}, rates{850}, rates{850}), nil, "[] []"},
		{"too hot to help", loadedSingles(rates{9000, 20}, rates{20, 20}, rates{20, 20}), nil, "[] []"},
		{"neighbor of a hot one", loadedSingles(rates{9000, 900}, rates{20, 20}, rates{30, 30}), nil,
			"[{20 2 traffic_balance}] []"},
		{"counts do not undo it", loadedSingles(rates{900}, rates{9, 9, 9, 9}, rates{9, 9, 9, 9}), nil, "[] []"},
		{"exchange in a topic", []Topic{loadedTopic(1, 1, 500, 1, 400, 2, 9, 2, 5, 3, 90, 3, 90)}, nil,
			"[{11 2 traffic_balance} {13 1 traffic_balance}] []"},
	} {
		c := newCluster(tt.topics...)
		c.MayBalanceTraffic, c.TotalsHaveWaited = true, true
		if tt.change != nil {
			tt.change(&c)
		}

		result := Plan(c)
		if got := fmt.Sprint(result.Transfers, result.Proposed); got != tt.want {
			t.Errorf("%s: Plan() = %s, want %s", tt.name, got, tt.want)
		}
	}
}

// noisyCluster is a random cluster whose Raft groups hold their true rates, and all replicas as Successors.
type noisyCluster struct {
	rnd    *rand.Rand
	nodes  Nodes
	topics []Topic
}

func newNoisyCluster(seed uint64) *noisyCluster {
	c := &noisyCluster{rnd: rand.New(rand.NewPCG(seed, 0))}
	for i := range 3 + c.rnd.IntN(5) {
		c.nodes = append(c.nodes, Node{ID: raftcore.NodeID(i + 1), Rack: fmt.Sprint(i % 2)})
	}
	if c.rnd.IntN(4) == 0 {
		c.nodes[0].Condition = Demoted
	}

	for id := range uint64(2 + c.rnd.IntN(15)) {
		t := Topic{ID: id, HasWaited: true}
		if c.rnd.IntN(6) == 0 {
			t.Preference.Racks = []string{"1"}
		}
		for i := range []int{1, 1, 3, 8}[c.rnd.IntN(4)] {
			g := Group{ID: raftcore.GroupID(10*int(id) + i), IsPinned: c.rnd.IntN(15) == 0}
			for _, n := range c.rnd.Perm(len(c.nodes))[:3] {
				g.Successors = append(g.Successors, c.nodes[n].ID)
			}

			g.Leader, g.FirstReplica = g.Successors[0], g.Successors[1]
			g.BytesPerSecond = []uint64{0, 1e4, 1e6, 1e6, 1e4 + c.rnd.Uint64N(5e6)}[c.rnd.IntN(5)]
			if g.BytesPerSecond > 0 {
				g.Activity = Busy
			}
			t.Groups = append(t.Groups, g)
		}
		c.topics = append(c.topics, t)
	}
	return c
}

// step applies a plan for rates that are each 9% too high or too low.
func (c *noisyCluster) step() []Transfer {
	input := newCluster(slices.Clone(c.topics)...)
	input.Nodes, input.TransfersMax = c.nodes, 1
	input.MayBalanceTraffic, input.TotalsHaveWaited, input.SkipsTolerance = true, true, c.rnd.IntN(2) == 0
	for i := range input.Topics {
		t := &input.Topics[i]
		t.Groups = slices.Clone(t.Groups)
		for j := range t.Groups {
			g := &t.Groups[j]
			g.BytesPerSecond = g.BytesPerSecond * (91 + 18*c.rnd.Uint64N(2)) / 100
			g.Successors = slices.DeleteFunc(slices.Clone(g.Successors),
				func(n raftcore.NodeID) bool { return n == g.Leader })
		}
	}

	transfers := Plan(input).Transfers
	for _, t := range transfers {
		c.topics[t.Group/10].Groups[t.Group%10].Leader = t.To
	}
	return transfers
}

// sums returns the sums of the package comment, with the true rates.
func (c *noisyCluster) sums() []int64 {
	sumSquares := func(values []int64) (sum int64) {
		for _, v := range values {
			sum += v * v
		}
		return sum
	}

	var ranks, topics int64
	traffic, totals := make([]int64, len(c.nodes)), make([]int64, len(c.nodes))
	for _, t := range c.topics {
		inTopic := make([]int64, len(c.nodes))
		for _, g := range t.Groups {
			r := g.rankOf(c.nodes.find(g.Leader), t.Preference)
			ranks += int64(4*r.condition + 2*r.pin + r.rack)
			inTopic[g.Leader-1]++
			totals[g.Leader-1]++
			traffic[g.Leader-1] += int64(g.BytesPerSecond)
		}
		topics += sumSquares(inTopic)
	}
	return []int64{ranks, topics, sumSquares(traffic), sumSquares(totals)}
}

// Transfers end, because every plan lowers the sums, however the noise falls. Once traffic moves a leader,
// no rank and no topic needs a transfer again.
func TestPlanEndsWithNoisyRates(t *testing.T) {
	const quietPlans = 30
	var countByReason [ReasonCount]int
	for seed := range uint64(300) {
		c, hasMovedForTraffic := newNoisyCluster(seed), false
		for quiet := 0; quiet < quietPlans; quiet++ {
			before := c.sums()
			transfers := c.step()
			if len(transfers) == 0 {
				continue
			}

			if after := c.sums(); slices.Compare(after, before) >= 0 {
				t.Fatalf("seed %d: %v changes the sums from %v to %v, want them lower", seed, transfers, before, after)
			}
			why := transfers[0].Reason
			if hasMovedForTraffic && why != ReasonTrafficBalance && why != ReasonTotalBalance {
				t.Fatalf("seed %d: %v follows a transfer for traffic, want nothing for it to undo", seed, transfers)
			}

			quiet, hasMovedForTraffic = 0, hasMovedForTraffic || why == ReasonTrafficBalance
			countByReason[why]++
		}
	}

	for _, why := range []Reason{ReasonPreference, ReasonTopicBalance, ReasonTrafficBalance, ReasonTotalBalance} {
		if countByReason[why] == 0 {
			t.Errorf("no plan had the reason %v, want the clusters to need every rule", why)
		}
	}
}
