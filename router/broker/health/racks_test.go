package health

import (
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

type nodeIDs = []raftcore.NodeID

// newViewWithRacks returns a healthy cluster with one node per letter of racks, where "-" means no
// rack. Topic t has one partition for each of the given placements.
func newViewWithRacks(racks string, metadataVoters nodeIDs, placements ...nodeIDs) *ClusterView {
	c := newTestClusterView(uint64(len(racks)), metadataVoters)
	c.raftGroups = c.raftGroups[:1]
	for i, n := range c.nodes {
		n.Rack = strings.Trim(racks[i:i+1], "-")
	}

	for i, nodes := range placements {
		c.raftGroups = append(c.raftGroups, raftGroupState{
			id:            raftcore.GroupID(i + 2),
			displayName:   "the partition",
			topic:         "t",
			partition:     i,
			leader:        nodes[0],
			voters:        nodes,
			assignedNodes: nodes,
			placement:     metadata.Group{Current: membersOn(nodes)},
		})
	}

	return c
}

func membersOn(nodes nodeIDs) (members []metadata.Member) {
	for _, n := range nodes {
		members = append(members, metadata.Member{ID: raftcore.ReplicaID(n), Node: n})
	}
	return members
}

func (g *raftGroupState) startAutomaticMove(to ...raftcore.NodeID) {
	g.placement.Moving = true
	g.placement.Open = metadata.Target{Voters: membersOn(to), Reason: metav1.MoveReason_MOVE_REASON_RACK}
}

func joinFindingSummaries(findings []*multiraftv1.HealthReason) string {
	var all []string
	for _, f := range findings {
		all = append(all, f.GetWhat())
	}
	return strings.Join(all, " | ")
}

func TestRackFindings(t *testing.T) {
	spread := nodeIDs{1, 2, 3}
	twoInA := nodeIDs{1, 4, 2}
	twoInB := nodeIDs{2, 5, 1}
	mixed := newViewWithRacks("abcabc", twoInA, twoInA, twoInA, twoInA, twoInB, spread)
	mixed.raftGroups[1].startAutomaticMove(spread...)
	mixed.raftGroups[3].topic = metadata.CoordinatorTopicName
	mixed.raftGroups[3].isCoordinator = true
	mixed.raftGroups[4].placement.Pinned = true

	upgrading := newViewWithRacks("abcabc", spread, twoInA)
	for _, tt := range []struct {
		name            string
		view            *ClusterView
		problems, notes string
	}{
		{"no racks", newViewWithRacks("----", spread, twoInA), "", ""},
		{"one node", newViewWithRacks("a", nodeIDs{1}, nodeIDs{1}), "", ""},
		{"spread, or only one replica", newViewWithRacks("abcabc", spread, spread, nodeIDs{1}), "", ""},
		{"every kind of group", mixed,
			"2 partitions, 1 consumer group coordinator and the metadata Raft group would stop if rack a fails; " +
				"being moved: 1",
			"1 partition with pinned replicas would stop if rack b fails"},
		{"not opted in", upgrading, "", "1 partition would stop if rack a fails; being moved: 0"},
		{"five voters are too many", newViewWithRacks("aaabc", nodeIDs{1, 2, 3, 4, 5}),
			"the metadata Raft group would stop if rack a fails; being moved: 0",
			"rack b has far fewer nodes than another rack | rack c has far fewer nodes than another rack"},
		{"two racks", newViewWithRacks("abab", spread, spread), "", "the nodes are in fewer than three racks"},
		{"a node without a rack", newViewWithRacks("abca-", spread, twoInA), "", "nodes [5] have no rack"},
	} {
		check := newRackFailureCheck(tt.view)
		check.rebalancingEverEnabled = tt.view != upgrading
		problems, notes := check.findings()
		if joinFindingSummaries(problems) != tt.problems || joinFindingSummaries(notes) != tt.notes {
			t.Errorf("%s: findings() = problems %q, notes %q, want %q, %q",
				tt.name, joinFindingSummaries(problems), joinFindingSummaries(notes), tt.problems, tt.notes)
		}
	}
}

func TestRackRepairAdvice(t *testing.T) {
	r := newRackFailureCheck(newViewWithRacks("abca", nodeIDs{1, 2, 3}))
	for _, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "rebalancing is off"},
		{func() { r.rebalancingEnabled = true }, "wait while the replicas are moved"},
		{func() { delete(r.view.statusByNode, 3) }, "start the nodes of rack c"},
	} {
		step.change()
		if !strings.HasPrefix(r.rebalancingAdvice(), step.want) {
			t.Errorf("rebalancingAdvice() = %q, want prefix %q", r.rebalancingAdvice(), step.want)
		}
	}
}

func TestReasonsNotToStopRack(t *testing.T) {
	c := newViewWithRacks("abcabc", nodeIDs{1, 2, 3}, nodeIDs{1, 4, 2})
	// order does not matter
	for rack, want := range map[string]string{
		"a": "the partition would lose its quorum without rack a",
		"b": "",
		"c": "",
	} {
		if got := joinFindingSummaries(c.ReasonsNotToStopRack(rack)); got != want {
			t.Errorf("ReasonsNotToStopRack(%q) = %q, want %q", rack, got, want)
		}
	}

	c.raftGroups[1].laggingNodes = nodeIDs{4}
	if got := c.ReasonsNotToStopRack("b"); len(got) != 1 || !strings.HasPrefix(got[0].GetTry(), "wait for nodes [4]") {
		t.Errorf("ReasonsNotToStopRack(\"b\") with a lagging voter in another rack = %v, "+
			"want one reason advising to wait for node 4", got)
	}
}

// During joint consensus, a node may stop only if both the old and the new voters keep a majority.
// The test partition is moving from nodes 1, 2 and 3 to nodes 1, 2 and 4.
func TestSafeToStopDuringMembershipChange(t *testing.T) {
	for _, tt := range []struct {
		name             string
		automatic        bool
		lagging, blocked nodeIDs
	}{
		{"automatic", true, nil, nil},
		{"the outgoing voter lags", true, nodeIDs{3}, nodeIDs{1, 2}},
		{"the incoming voter lags", true, nodeIDs{4}, nodeIDs{1, 2}},
		{"a staying voter lags", true, nodeIDs{2}, nodeIDs{1, 3, 4}},
		{"manual", false, nil, nodeIDs{1, 2, 3, 4}},
	} {
		c := newViewWithRacks("-----", nodeIDs{1, 2, 3}, nodeIDs{1, 2, 3})
		g := &c.raftGroups[1]
		g.voters = nodeIDs{1, 2, 4}
		g.assignedNodes = nodeIDs{1, 2, 4}
		g.inJointConsensus = true
		g.laggingNodes = tt.lagging
		if tt.automatic {
			g.startAutomaticMove(g.voters...)
		}

		blocked := slices.DeleteFunc(nodeIDs{1, 2, 3, 4, 5}, func(n raftcore.NodeID) bool {
			return len(c.ReasonsNotToStopNode(n)) == 0
		})
		if !slices.Equal(blocked, tt.blocked) {
			t.Errorf("%s: nodes %v cannot stop, want %v", tt.name, blocked, tt.blocked)
		}
	}
}

// A learner without a running replica counts as missing only if an operator started its move. In
// this test, a move is adding learner 4, and neither node 4 nor voter 3 has a running replica.
func TestHealthIgnoresLearnerOfAutomaticMove(t *testing.T) {
	// order does not matter
	for reason, want := range map[metav1.MoveReason]nodeIDs{
		metav1.MoveReason_MOVE_REASON_DISK:        {3},
		metav1.MoveReason_MOVE_REASON_UNSPECIFIED: {3, 4},
	} {
		g := mergeReplicaStatuses(
			raftGroupState{placement: metadata.Group{Moving: true, Open: metadata.Target{Reason: reason}}},
			[]*multiraftv1.ReplicaStatus{
				{
					NodeId:   1,
					Role:     multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER,
					Voters:   []uint64{1, 2, 3},
					Learners: []uint64{4},
				},
				{NodeId: 2},
			})

		g.ignoreLearnersOfAutomaticMove()
		if !slices.Equal(g.nodesWithoutRunningReplica, want) {
			t.Errorf("%v: nodes without a running replica = %v, want %v", reason, g.nodesWithoutRunningReplica, want)
		}
	}
}
