package controller

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// testRebalanceAfterTicks is how long the set of nodes must be stable before rebalancing starts. It
// is the default of five minutes, at 100 ticks per minute.
const testRebalanceAfterTicks = 500

// newRebalancingCluster returns a new test cluster at cluster version 8, in which automatic
// rebalancing is enabled by default.
func newRebalancingCluster(t *testing.T, replaceAfterTicks int, racks ...string) *testCluster {
	r := newTestCluster(t, replaceAfterTicks, racks...)
	r.clusterVersion = raftcore.Version8
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.Version8, "cluster"))
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 1}},
	})
	r.nodeReportMutators[1] = func(rep *raftv1.NodeReport) {
		rep.Led = append(rep.Led, &raftv1.LedGroup{
			GroupId:  uint64(raftcore.MetadataGroup),
			Term:     r.metadataTerm,
			LeaderId: 1,
		})
	}

	r.tick(3 * testElectionTicks)
	return r
}

func (r *testCluster) joinNodes(racks ...string) {
	r.t.Helper()
	for _, rack := range racks {
		node := &metav1.Node{
			StoreId:          string(rune('A' + len(r.metadataStateMachine.State().Nodes()))),
			Rack:             rack,
			SupportedVersion: uint32(r.clusterVersion),
		}

		out := r.applyMetadataCommand(&metav1.Command{
			Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: node}},
		})
		if out.Verdict != raftcore.Accepted {
			r.t.Fatalf("JoinNode(rack %q) = %v, want Accepted", rack, out)
		}
	}
}

func (r *testCluster) setRebalancing(enabled bool) {
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetRebalancing{SetRebalancing: &metav1.SetRebalancing{Enabled: enabled}},
	})
}

func (r *testCluster) replicaCounts() []int {
	counts := make([]int, len(r.metadataStateMachine.State().Nodes()))
	r.metadataStateMachine.State().Groups(func(g metadata.Group) bool {
		for _, n := range g.DesiredNodes() {
			counts[n-1]++
		}
		return true
	})
	return counts
}

func (r *testCluster) wantReplicaCounts(want ...int) {
	r.t.Helper()
	if got := r.replicaCounts(); !slices.Equal(got, want) {
		r.t.Fatalf("the nodes have %v replicas, want %v", got, want)
	}
}

func (r *testCluster) rackLayout() metadata.RackLayout {
	return metadata.NewRackLayout(r.metadataStateMachine.State().Nodes())
}

// newClusterWithThreeNewNodes returns a cluster that has just grown from three nodes to six. The
// old nodes host 23 partitions and one coordinator Raft group, which has no leader. The new nodes
// are empty.
func newClusterWithThreeNewNodes(t *testing.T) (*testCluster, []raftcore.GroupID) {
	r := newRebalancingCluster(t, 0, "a", "b", "c")
	groups := r.createTopic("t", 23, 3)
	r.joinNodes("a", "b", "c")
	return r, groups
}

func TestNewNodesGetReplicasAfterRebalanceDelay(t *testing.T) {
	r, _ := newClusterWithThreeNewNodes(t)
	r.tick(testRebalanceAfterTicks - 10)
	r.wantReplicaCounts(24, 24, 24, 0, 0, 0)
	if s := r.healthFindings.Rebalancing.Load(); len(s.Planned) != 36 || s.WaitTicks == 0 {
		t.Errorf("rebalancing status during the delay = %+v, want 36 planned moves and nonzero WaitTicks", s)
	}

	r.tick(300)
	r.wantReplicaCounts(12, 12, 12, 12, 12, 12)
	s := r.healthFindings.Rebalancing.Load()
	if r.countLoggedActions("settled") != 36 || s.CompletedMoves != 36 || len(s.Planned)+len(s.Running) > 0 {
		t.Errorf("rebalancing completed %d moves with status %+v, want 36 completed and none planned or running",
			r.countLoggedActions("settled"), s)
	}
}

func TestNodeChangeResetsRebalanceDelay(t *testing.T) {
	for name, change := range map[string]func(*testCluster){ // the order does not matter
		"new controller": func(r *testCluster) { r.metadataTerm++ },
		"join":           func(r *testCluster) { r.joinNodes("a") },
		"outage": func(r *testCluster) {
			r.ticksSinceLastMessage[2] = nodeDownAfterElectionTimeouts * testElectionTicks
		},
		"restart": func(r *testCluster) {
			r.applyMetadataCommand(&metav1.Command{
				Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
					Node: &metav1.Node{
						NodeId:           2,
						StoreId:          "s1",
						StartNumber:      2,
						Rack:             "b",
						SupportedVersion: uint32(raftcore.Version8),
					}}},
			})
		},
	} {
		r, _ := newClusterWithThreeNewNodes(t)
		r.tick(testRebalanceAfterTicks - 10)
		change(r)
		r.tick(1)
		clear(r.ticksSinceLastMessage)
		r.tick(testRebalanceAfterTicks - 10)
		if got := r.replicaCounts(); got[0] != 24 {
			t.Errorf("%s: replicas per node before the restarted rebalance delay ends = %v, want still 24 on node 1",
				name, got)
		}
	}
}

func TestBriefNodeOutageOnlyPausesRebalancing(t *testing.T) {
	r, _ := newClusterWithThreeNewNodes(t)
	r.tick(testRebalanceAfterTicks - 30)
	r.ticksSinceLastMessage[4] = 1
	r.tick(60)
	r.wantReplicaCounts(24, 24, 24, 0, 0, 0)
	clear(r.ticksSinceLastMessage)
	r.tick(300)
	r.wantReplicaCounts(12, 12, 12, 12, 12, 12)
}

func TestPausedRebalancingPlansButDoesNotMove(t *testing.T) {
	r, _ := newClusterWithThreeNewNodes(t)
	r.setRebalancing(false)
	r.tick(testRebalanceAfterTicks + 50)
	r.wantReplicaCounts(24, 24, 24, 0, 0, 0)

	refused := r.countLoggedActions(raftcore.Refused.String())
	if s := r.healthFindings.Rebalancing.Load(); len(s.Planned) != 36 || refused > 0 {
		t.Errorf("paused rebalancing has status %+v after actions %v, want 36 planned moves and no refused command",
			s, r.controllerActionLog)
	}

	r.setRebalancing(true)
	r.tick(300)
	r.wantReplicaCounts(12, 12, 12, 12, 12, 12)
}

func TestRebalancingSkipsPinnedAndLaggingGroups(t *testing.T) {
	r, groups := newClusterWithThreeNewNodes(t)
	for _, g := range groups[:5] {
		nodes := r.mustGetGroup(g).Current
		r.moveReplicas(g, uint64(nodes[2].Node), uint64(nodes[1].Node), uint64(nodes[0].Node))
	}

	for _, g := range groups[5:10] {
		r.groups[g].laggingReplicas = []uint64{2}
	}

	r.tick(testRebalanceAfterTicks + 300)
	r.wantReplicaCounts(12, 12, 12, 12, 12, 12)
	for _, g := range groups[:10] {
		r.wantReplicasOn(g, 1, 2, 3)
	}
}

func TestRebalancingLimitsMovesAndCancelsStalled(t *testing.T) {
	r, _ := newClusterWithThreeNewNodes(t)
	r.tick(testRebalanceAfterTicks - 10)
	r.blockReplicaMoves = true
	r.tick(50)

	running := r.healthFindings.Rebalancing.Load().Running
	if len(running) != 6*clusterMovesPerLiveNode-movesReservedForFailedNodes {
		t.Fatalf("running rebalancing moves = %+v, want %d moves",
			running, 6*clusterMovesPerLiveNode-movesReservedForFailedNodes)
	}

	r.wantReplicaCounts(21, 20, 21, 3, 4, 3)
	r.ticksSinceLastMessage[6] = nodeDownAfterElectionTimeouts * testElectionTicks
	r.tick(20)
	r.wantReplicaCounts(21, 20, 24, 3, 4, 0)
	if completed := r.healthFindings.Rebalancing.Load().CompletedMoves; completed != 0 {
		t.Errorf("CompletedMoves after stalled moves were canceled = %d, want 0", completed)
	}
}

func TestRackDiversityIsRestoredAfterOutage(t *testing.T) {
	r := newRebalancingCluster(t, 200, "a", "b", "c", "a", "b", "c")
	groups := r.createTopic("t", 24, 3)
	countExposed := func() (count int) {
		for _, g := range groups {
			nodes, _ := r.replicaNodesOf(g)
			if _, exposed := r.rackLayout().RackWithMostVoters(nodes); exposed {
				count++
			}
		}
		return count
	}

	r.ticksSinceLastMessage[3], r.ticksSinceLastMessage[6] = 1, 1
	for _, g := range r.groups { // the order does not matter
		g.leader = g.members[slices.IndexFunc(g.members, func(m metadata.Member) bool { return m.Node%3 != 0 })].Node
	}

	r.tick(400)
	if exposed := countExposed(); exposed != 24 {
		t.Fatalf("%d partitions depend on one rack during the outage, want 24", exposed)
	}

	clear(r.ticksSinceLastMessage)
	r.confirmReplicaDeletions()
	r.tick(testRebalanceAfterTicks + 300)
	if exposed := countExposed(); exposed != 0 {
		t.Errorf("%d partitions depend on one rack after the outage, want 0", exposed)
	}
}

func TestMetadataVotersSurviveLossOfAnyRack(t *testing.T) {
	for _, c := range []struct {
		first, later []string
		voters       int
	}{
		{[]string{"a", "b", "c"}, []string{"a", "a", "b", "c"}, 5},
		{[]string{"a", "b", "c"}, []string{"a", "a"}, 3},
		{[]string{"a", "a", "a"}, []string{"b", "c"}, 3},
		{[]string{"a", "a", "a", "a", "b"}, []string{"c"}, 3},
		{[]string{"a", "a", "a", "a", "a"}, []string{"b", "b", "c"}, 5},
	} {
		r := newRebalancingCluster(t, 0, c.first...)
		r.joinNodes(c.later...)
		r.tick(testRebalanceAfterTicks + 100)
		rack, exposed := r.rackLayout().RackWithMostVoters(r.metadataVoters)
		if exposed || len(r.metadataVoters) != c.voters {
			t.Errorf("racks %v then %v: metadata voters = %v, most in rack %s, want %d voters that survive "+
				"the loss of any rack", c.first, c.later, r.metadataVoters, rack, c.voters)
		}
	}
}

// The metadata Raft group must grow to five voters if its three voters are all in one rack and
// rebalancing is off. With rebalancing on, it could stay at three voters and spread them over the
// racks.
func TestFiveMetadataVotersWhenRebalancingOff(t *testing.T) {
	r := newRebalancingCluster(t, 0, "a", "a", "a")
	r.setRebalancing(false)
	r.joinNodes("b", "c")
	r.tick(50)
	if len(r.metadataVoters) != 5 {
		t.Errorf("metadata voters with rebalancing off = %v, want all five nodes", r.metadataVoters)
	}
}

func TestStaleDiskUsageCausesNoExtraReplicaMoves(t *testing.T) {
	r := newRebalancingCluster(t, 0, "", "", "")
	r.createTopic("t", 12, 1)
	for n, free := range map[raftcore.NodeID]uint64{1: 900, 2: 250, 3: 900} { // the order does not matter
		r.nodeReportMutators[n] = func(rep *raftv1.NodeReport) {
			rep.DiskBytes = 1000
			rep.DiskFreeBytes = free
			for _, g := range rep.GetLed() {
				g.Bytes = 100
			}
		}
	}

	r.tick(testRebalanceAfterTicks + 300)
	if got := r.replicaCounts(); got[1] != 4 || r.countLoggedActions("settled") != 1 {
		t.Errorf(
			"with stale disk usage, replicas per node = %v after actions %v, "+
				"want 4 on node 2 after exactly one move", got, r.controllerActionLog)
	}
}
