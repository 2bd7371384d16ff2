package health

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// networkModel is a cluster with cut links. It works out what a stop does, without the code under test.
type networkModel struct {
	racks  []string // by node ID minus 1
	cut    map[[2]raftcore.NodeID]bool
	groups [][]raftcore.NodeID
	// isCutNew means that the nodes miss each other, and have yet to choose relays.
	isCutNew bool
}

func (m *networkModel) nodes(except ...raftcore.NodeID) (nodes []raftcore.NodeID) {
	for i := range m.racks {
		if n := raftcore.NodeID(i + 1); !slices.Contains(except, n) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (m *networkModel) cutLinks(isCut func(a, b raftcore.NodeID) bool) {
	m.cut = map[[2]raftcore.NodeID]bool{}
	for _, a := range m.nodes() {
		for b := range a {
			if b > 0 && isCut(b, a) {
				m.cut[[2]raftcore.NodeID{a, b}], m.cut[[2]raftcore.NodeID{b, a}] = true, true
			}
		}
	}
}

// route returns b for a direct connection, a relay, or 0 if there is no connection.
func (m *networkModel) route(a, b raftcore.NodeID, running []raftcore.NodeID) raftcore.NodeID {
	for _, via := range append([]raftcore.NodeID{b}, running...) {
		if !m.cut[[2]raftcore.NodeID{a, via}] && !m.cut[[2]raftcore.NodeID{via, b}] {
			return via
		}
	}
	return 0
}

// isAvailable tries every subset of the voters for a majority whose members run and are all connected.
func (m *networkModel) isAvailable(voters, running []raftcore.NodeID) bool {
	for bits := range 1 << len(voters) {
		size, isConnected := 0, true
		for i, a := range voters {
			size += bits >> i & 1
			for j, b := range voters {
				if bits>>i&1 == 1 && bits>>j&1 == 1 && (!slices.Contains(running, a) || m.route(a, b, running) == 0) {
					isConnected = false
				}
			}
		}

		if isConnected && 2*size > len(voters) {
			return true
		}
	}
	return false
}

func (m *networkModel) losesConnection(running []raftcore.NodeID) bool {
	for _, a := range running {
		for _, b := range running {
			if m.route(a, b, m.nodes()) != 0 && m.route(a, b, running) == 0 {
				return true
			}
		}
	}
	return false
}

// view returns what the nodes report.
func (m *networkModel) view() *ClusterView {
	c := newTestClusterView(uint64(len(m.racks)), nil)
	for _, a := range m.nodes() {
		c.nodeRecord(a).Rack = m.racks[a-1]
		status := c.statusByNode[a]
		for _, b := range m.nodes(a) {
			if via := m.route(a, b, m.nodes()); via == 0 || via != b && m.isCutNew {
				status.Misses = append(status.Misses, uint64(b))
			} else if via != b {
				status.ImpairedLinks = append(status.ImpairedLinks,
					&multiraftv1.ImpairedLink{NodeId: uint64(b), RelayNodeId: uint64(via)})
			}
		}
	}

	c.raftGroups = nil
	for i, voters := range m.groups {
		c.raftGroups = append(c.raftGroups,
			raftGroupState{id: raftcore.GroupID(i + 2), leader: voters[0], voters: voters, assignedNodes: voters})
	}
	return c
}

func newRandomNetworkModel(r *rand.Rand) *networkModel {
	m := new(networkModel)
	for range 3 + r.IntN(10) {
		m.racks = append(m.racks, fmt.Sprint("z", r.IntN(4)))
	}

	cutsRacks, cutPercent := r.IntN(2) == 0, []int{0, 5, 30, 60}[r.IntN(4)]
	m.cutLinks(func(a, b raftcore.NodeID) bool {
		racks := m.racks[a-1] + m.racks[b-1]
		return cutsRacks && (racks == "z0z1" || racks == "z1z0") || r.IntN(100) < cutPercent
	})

	for range 1 + r.IntN(3) {
		nodes := m.nodes()
		r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		if voters := nodes[:min(len(nodes), 3+2*r.IntN(2))]; m.isAvailable(voters, m.nodes()) {
			m.groups = append(m.groups, voters)
		}
	}
	return m
}

// TestCanStopMatchesAvailability checks that a stop is refused exactly if a Raft group would lose its connected
// majority, or two remaining nodes their connection.
func TestCanStopMatchesAvailability(t *testing.T) {
	outcomes := map[[2]bool]int{}
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := newRandomNetworkModel(r)
		m.isCutNew = seed%3 == 0

		stopped := []raftcore.NodeID{m.nodes()[r.IntN(len(m.racks))]}
		reasons := m.view().ReasonsNotToStopNode(stopped[0])
		if rack := m.racks[stopped[0]-1]; seed%2 == 0 {
			stopped = slices.DeleteFunc(m.nodes(), func(n raftcore.NodeID) bool { return m.racks[n-1] != rack })
			reasons = m.view().ReasonsNotToStopRack(rack)
		}

		running := m.nodes(stopped...)
		isLost := func(voters []raftcore.NodeID) bool { return !m.isAvailable(voters, running) }
		losesGroup := slices.ContainsFunc(m.groups, isLost)
		losesConnection := m.losesConnection(running)
		outcomes[[2]bool{losesGroup, losesConnection}]++

		has := func(kind string) bool {
			return slices.ContainsFunc(reasons, func(f *multiraftv1.HealthReason) bool { return f.GetKind() == kind })
		}
		if (len(reasons) > 0) != (losesGroup || losesConnection) || has(healthkind.StopBreaksLink) != losesConnection ||
			has(healthkind.StopLosesQuorum) && !losesGroup {
			t.Fatalf("seed %d: stopping %v of %+v: reasons = %v, but it loses a Raft group: %v, and a connection: %v",
				seed, stopped, m, reasons, losesGroup, losesConnection)
		}
	}

	if len(outcomes) != 4 {
		t.Errorf("the outcomes are %v, want all four", outcomes)
	}
}

func TestCutBetweenRacksIsOneFinding(t *testing.T) {
	m := &networkModel{racks: []string{"a", "b", "c", "a", "b", "c", "a", "b", "c"}}
	m.cutLinks(func(a, b raftcore.NodeID) bool { return a%3+b%3 == 3 || a == 3 && b == 6 })

	for _, c := range []struct {
		got  []*multiraftv1.HealthReason
		want []string
	}{
		{m.view().nodeConnectivityProblems(), []string{
			"the network between racks a and b is down", "the network link between nodes 3 and 6 is down",
		}},
		{m.view().ReasonsNotToStopRack("c"), []string{"racks a and b cannot reach each other without rack c"}},
		{m.view().ReasonsNotToStopRack("a"), nil},
		{m.view().ReasonsNotToStopNode(9), nil},
	} {
		var got []string
		for _, f := range c.got {
			got = append(got, f.GetWhat())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("findings = %q, want %q", got, c.want)
		}
	}
}
