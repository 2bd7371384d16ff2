package metadata

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestPlacementByRackThenLoadThenID(t *testing.T) {
	for _, c := range []struct {
		name       string
		racks      []string
		partitions uint32
		replicas   uint32
		want       []string
	}{
		{"three nodes, three replicas",
			[]string{"", "", ""}, 4, 3, []string{"[1 2 3]", "[2 1 3]", "[3 1 2]", "[1 2 3]"}},
		{"one replica", []string{"", "", ""}, 4, 1, []string{"[1]", "[2]", "[3]", "[1]"}},
		{"the least loaded", []string{"", "", "", ""}, 4, 2, []string{"[1 2]", "[3 4]", "[2 1]", "[4 3]"}},
		{"two racks", []string{"a", "a", "b", "b"}, 4, 2, []string{"[1 3]", "[2 4]", "[3 1]", "[4 2]"}},
		{"more replicas than racks", []string{"a", "a", "a", "b"}, 2, 3, []string{"[1 4 2]", "[3 4 1]"}},
		{"nodes without a rack are together", []string{"", "", "a"}, 2, 2, []string{"[1 3]", "[2 3]"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newFixtureWithNodes(t, c.racks...)
			got := formatPlacement(w.mustApplyCommand(createTopicCmd(1, "t", c.partitions, c.replicas)).(*metav1.Topic))
			if !slices.Equal(got, c.want) {
				t.Fatalf("CreateTopic placed replicas on %v, want %v", got, c.want)
			}
		})
	}
}

func TestPlacementAvoidsUnreachableNodes(t *testing.T) {
	for _, c := range []struct {
		racks    []string
		away     []uint64
		replicas uint32
		want     []string
	}{
		{[]string{"", "", ""}, []uint64{1}, 1, []string{"[2]", "[3]", "[2]"}},
		{[]string{"", "", ""}, []uint64{1}, 3, []string{"[2 3 1]", "[3 2 1]", "[2 3 1]"}},
		{[]string{"a", "b", "b"}, []uint64{1}, 2, []string{"[2 3]", "[3 2]", "[2 3]"}},
		{[]string{"", ""}, []uint64{1, 2, 9}, 1, []string{"[1]", "[2]", "[1]"}},
	} {
		w := newFixtureWithNodes(t, c.racks...)
		got := formatPlacement(w.mustApplyCommand(encodeCommand(&metav1.Command{
			Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
				Name: "t", Partitions: 3, Replicas: c.replicas, RequestId: make([]byte, RequestIDBytes), Away: c.away}},
		})).(*metav1.Topic))
		if !slices.Equal(got, c.want) {
			t.Errorf("placement of %d replicas in racks %q with nodes %v unreachable = %v, want %v",
				c.replicas, c.racks, c.away, got, c.want)
		}
	}
}

func TestPlacementPrefersNewNode(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	w.mustApplyCommand(createTopicCmd(1, "old", 6, 3))
	w.mustApplyCommand(registerNodeCmd(&metav1.Node{NodeId: 4, StoreId: "s", StartNumber: 1}))
	got := formatPlacement(w.mustApplyCommand(createTopicCmd(2, "new", 3, 2)).(*metav1.Topic))
	if !slices.Equal(got, []string{"[4 1]", "[4 2]", "[3 4]"}) {
		t.Fatalf("placement after adding node 4 = %v, want [[4 1] [4 2] [3 4]]", got)
	}
}

func TestPlacementIsSpreadEvenly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		perRack := rapid.IntRange(1, 3).Draw(t, "nodes per rack")
		racks := rapid.IntRange(1, 4).Draw(t, "racks")
		var names []string
		for i := range perRack * racks {
			names = append(names, string(rune('a'+i%racks)))
		}

		w := newFixtureWithNodes(t, names...)
		replicas := rapid.IntRange(1, min(len(names), ReplicasMax)).Draw(t, "replicas")
		for i := range rapid.IntRange(1, 4).Draw(t, "topics") {
			topic := w.mustApplyCommand(createTopicCmd(i, "t"+string(rune('a'+i)),
				rapid.Uint32Range(1, 20).Draw(t, "partitions"), uint32(replicas))).(*metav1.Topic)
			for _, p := range topic.GetPartitions() {
				checkRackSpread(t, p, names, racks, replicas)
			}
		}

		least := w.machine.nodeLoads[0]
		most := w.machine.nodeLoads[0]
		for _, h := range w.machine.nodeLoads {
			least.replicaCount, most.replicaCount =
				min(least.replicaCount, h.replicaCount), max(most.replicaCount, h.replicaCount)
			least.preferredLeaderCount, most.preferredLeaderCount =
				min(least.preferredLeaderCount, h.preferredLeaderCount),
				max(most.preferredLeaderCount, h.preferredLeaderCount)
		}

		if most.replicaCount-least.replicaCount > 1 || most.preferredLeaderCount-least.preferredLeaderCount > 2 {
			t.Fatalf("node loads = %+v, want them to differ by at most 1 replica and 2 preferred leaders",
				w.machine.nodeLoads)
		}
	})
}

// checkRackSpread checks that the replicas are on distinct nodes, and that no rack has more than
// replicas/racks of them, rounded up.
func checkRackSpread(t *rapid.T, p *metav1.Partition, rackOf []string, racks, replicas int) {
	nodes := map[uint64]bool{}
	inRack := map[string]int{}
	for _, r := range p.GetReplicas() {
		nodes[r.GetNodeId()] = true
		inRack[rackOf[r.GetNodeId()-1]]++
	}

	if len(nodes) != replicas {
		t.Fatalf("partition %v is on %d distinct nodes, want %d", p, len(nodes), replicas)
	}

	for rack, n := range inRack {
		if n > (replicas+racks-1)/racks {
			t.Fatalf("partition %v has %d replicas in rack %s, want at most %d", p, n, rack, (replicas+racks-1)/racks)
		}
	}
}
