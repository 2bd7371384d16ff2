package leadership

import (
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

type ids = []raftcore.NodeID

func TestBestLeaders(t *testing.T) {
	// Nodes 1 to 4 are in the racks a, b, c and c. Node 1 leads, and node 3 is the first replica.
	for _, tt := range []struct {
		name, preference string
		conditions       [4]Condition
		isPinned         bool
		want             string
	}{
		{"no rule", "none", [4]Condition{}, false, "[2 3 4] unknown"},
		{"preferred already", "racks:a", [4]Condition{}, false, "[] unknown"},
		{"equally preferred", "racks:b,a", [4]Condition{}, false, "[2] unknown"},
		{"better rack", "ordered_racks:c,a", [4]Condition{}, false, "[3 4] preference"},
		{"second choice", "ordered_racks:b,c", [4]Condition{1: Unready}, false, "[3 4] preference"},
		{"preferred but demoted", "racks:b", [4]Condition{1: Demoted}, false, "[3 4] unknown"},
		{"pin before rack", "racks:a", [4]Condition{}, true, "[3] pinned"},
		{"pinned but unready", "racks:b", [4]Condition{2: Unready}, true, "[2] preference"},
		{"demotion before rack", "ordered_racks:a,b", [4]Condition{Demoted}, false, "[2] demoted"},
		{"no fit successor", "none", [4]Condition{Demoted, Unready, Demoted, NoKafkaListener}, false, "[] unknown"},
		{"unready leader stays", "racks:a", [4]Condition{Unready}, false, "[] unknown"},
		{"slow is better than refusing", "none", [4]Condition{UnconfirmedACLs, Demoted, UnconfirmedACLs, Unready},
			false, "[2 4] unconfirmed_acls"},
	} {
		var nodes Nodes
		for i, rack := range []string{"a", "b", "c", "c"} {
			nodes = append(nodes, Node{raftcore.NodeID(i + 1), rack, tt.conditions[i]})
		}
		p, err := ParsePreference(tt.preference)
		if err != nil {
			t.Fatal(err)
		}

		best, why := nodes.BestLeaders(&Group{Leader: 1, Successors: ids{2, 3, 4}, FirstReplica: 3,
			IsPinned: tt.isPinned}, p)
		if got := fmt.Sprint(slices.Sorted(slices.Values(best)), why); got != tt.want {
			t.Errorf("%s: BestLeaders() = %s, want %s", tt.name, got, tt.want)
		}
	}
}

func newCluster(topics ...Topic) Cluster {
	return Cluster{
		Nodes: Nodes{{ID: 1}, {ID: 2}, {ID: 3}}, Topics: topics, TransfersMax: 100, IsTrafficKnown: true,
		CountsInTotals: func(*Topic, *Group) bool { return true },
	}
}

// Node 1 leads two partitions more than node 3, but shares none with it.
func TestPlanChainsTransfers(t *testing.T) {
	for _, hasWaited := range []bool{false, true} {
		result := Plan(newCluster(Topic{ID: 7, HasWaited: hasWaited, Groups: []Group{
			{ID: 10, Leader: 1, Successors: ids{2}},
			{ID: 11, Leader: 1, Successors: ids{2}, Activity: Busy},
			{ID: 12, Leader: 2, Successors: ids{3}},
		}}))

		want := map[bool]string{false: "[] [7]", true: "[{12 3 topic_balance} {10 2 topic_balance}] [7]"}[hasWaited]
		if got := fmt.Sprint(result.Transfers, result.UnevenTopics); got != want {
			t.Errorf("Plan(has waited: %v) = %s, want %s", hasWaited, got, want)
		}
	}
}

// singles returns topics of one partition each. A character of activities gives a partition's Activity.
func singles(leader raftcore.NodeID, activities string) (topics []Topic) {
	for i, a := range activities {
		others := slices.DeleteFunc(ids{1, 2, 3}, func(n raftcore.NodeID) bool { return n == leader })
		id := raftcore.GroupID(100*int(leader) + i)
		topics = append(topics, Topic{ID: uint64(id),
			Groups: []Group{{ID: id, Leader: leader, Successors: others, Activity: Activity(a - '0')}}})
	}
	return topics
}

func TestPlanBalancesTotals(t *testing.T) {
	idle := func(n int) string { return string(slices.Repeat([]byte{'0'}, n)) }
	for _, tt := range []struct {
		name           string
		leaders        [3]string
		skipsTolerance bool
		want           []raftcore.GroupID
	}{
		{"the newest idle one first", [3]string{"001", "1", "10"}, false, []raftcore.GroupID{101}},
		{"busy ones are even", [3]string{"11", "1", "1" + idle(1)}, false, nil},
		{"busy ones are uneven", [3]string{"112", "1", "1"}, false, []raftcore.GroupID{101}},
		{"locked jobs stay", [3]string{"222", "", ""}, false, nil},
		{"small imbalance", [3]string{idle(42), idle(40), idle(38)}, false, nil},
		{"small imbalance of a new node", [3]string{idle(41), idle(40), idle(39)}, true, []raftcore.GroupID{140}},
		{"a new node gets busy ones", [3]string{"2100", "10", ""}, true, []raftcore.GroupID{101, 103}},
	} {
		c := newCluster(slices.Concat(singles(1, tt.leaders[0]), singles(2, tt.leaders[1]),
			singles(3, tt.leaders[2]))...)
		c.TotalsHaveWaited, c.SkipsTolerance = !tt.skipsTolerance, tt.skipsTolerance
		c.MayBalanceTraffic = true

		var got []raftcore.GroupID
		for _, transfer := range Plan(c).Transfers {
			got = append(got, transfer.Group)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: Plan() transfers the Raft groups %v, want %v", tt.name, got, tt.want)
		}
	}
}
