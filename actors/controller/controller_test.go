package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestControllerWaitsForLeadershipAndWarmup(t *testing.T) {
	r := newTestCluster(t, 50, "", "", "", "")
	r.isMetadataLeader = false
	r.createTopic("t", 1, 3)
	r.drainNode(1)
	r.tick(100)
	if len(r.controllerActionLog) != 0 {
		t.Fatalf("controller actions on a metadata follower = %v, want none", r.controllerActionLog)
	}

	r.isMetadataLeader = true
	r.tick(warmupElectionTimeouts*testElectionTicks - 1)
	if len(r.controllerActionLog) != 0 {
		t.Fatalf("controller actions during warmup = %v, want none", r.controllerActionLog)
	}

	r.tick(20)
	if r.countLoggedActions("target 1 [1 2 3]") != 1 {
		t.Fatalf("controller actions after warmup = %v, want metadata voters [1 2 3] recorded once",
			r.controllerActionLog)
	}

	r.tick(200)
	r.wantReplicasOn(2, 2, 3, 4)
	r.isMetadataLeader = false
	r.metadataTerm = 6
	r.tick(1)
	r.controllerActionLog = nil
	r.drainNode(2)
	r.tick(200)
	if len(r.controllerActionLog) != 0 {
		t.Fatalf("controller actions after losing leadership = %v, want none", r.controllerActionLog)
	}
}

func TestDrainMovesLeadersReplicasAndVoters(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	groups := r.createTopic("t", 20, 3)
	r.tick(40)
	r.drainNode(1)
	r.tick(400)

	for _, g := range groups {
		if on, atRest := r.replicaNodesOf(g); slices.Contains(on, 1) || !atRest || r.groups[g].leader == 1 {
			t.Errorf(
				"after draining node 1, group %d is on %v (stable: "+
					"%v) with leader %d, want it stable and off node 1", g, on, atRest, r.groups[g].leader)
		}
	}

	if !slices.Equal(r.metadataVoters, []raftcore.NodeID{2, 3, 4}) {
		t.Errorf("metadata voters after draining node 1 = %v, want [2 3 4]", r.metadataVoters)
	}

	first := func(what string) int {
		return slices.IndexFunc(r.controllerActionLog, func(l string) bool { return strings.HasPrefix(l, what) })
	}
	for _, g := range groups {
		asked := first(fmt.Sprintf("transfer %d from 1", g))
		moved := first(fmt.Sprintf("target %d ", g))
		if asked >= 0 && moved >= 0 && asked > moved {
			t.Errorf("drain moved the replica of group %d before its leadership, want the leader transfer first; "+
				"actions: %v", g, r.controllerActionLog)
		}
	}

	if f := r.healthFindings.Load(); len(f) != 0 {
		t.Errorf("health findings after the drain = %v, want none", f)
	}
}

func TestPlanLimitsConcurrentMoves(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 30, 3)
	r.tick(40)
	r.blockReplicaMoves = true
	r.drainNode(1)
	r.tick(400)

	if open := r.countOpenMoves(); open != movesPerNodeMax {
		t.Fatalf("drain started %d concurrent replica moves, want %d", open, movesPerNodeMax)
	}
}

func TestDrainWithoutSpareNodeIsReported(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.createTopic("t", 2, 3)
	r.tick(40)
	r.drainNode(3)
	r.tick(100)

	f := r.healthFindings.Load()
	if len(f) != 1 || !strings.Contains(f[0].What, "2 replicas cannot be moved off node 3") ||
		!strings.Contains(f[0].Try, "--join node1:1") || !strings.Contains(f[0].Try, "mrctl node drain 3 --cancel") {
		t.Fatalf("health findings for a drain without a spare node = %+v, want one for 2 replicas on node 3, "+
			"advising --join or --cancel", f)
	}

	if !slices.Equal(r.metadataVoters, []raftcore.NodeID{1, 2, 3}) {
		t.Fatalf("metadata voters after a drain without a spare node = %v, want [1 2 3]", r.metadataVoters)
	}

	r.drainNode(2)
	r.tick(100)
	if !slices.Equal(r.metadataVoters, []raftcore.NodeID{1, 2, 3}) {
		t.Fatalf("metadata voters after a second drain without a spare node = %v, want [1 2 3]", r.metadataVoters)
	}
}

func TestDrainProceedsIfLeaderTransferFails(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 1, 3)
	r.ignoreLeaderTransfers = true
	r.tick(40)
	r.drainNode(1)
	r.tick(200)
	r.wantReplicasOn(2, 2, 3, 4)
	if r.countLoggedActions("transfer 2 from 1") < 2 {
		t.Fatalf("controller actions with failing leader transfers = %v, want at least 2 transfer attempts for group 2",
			r.controllerActionLog)
	}
}

func TestReplaceDeadNodeAfterTimeout(t *testing.T) {
	r := newTestCluster(t, 80, "", "", "", "")
	r.createTopic("t", 2, 3)
	r.tick(40)
	r.ticksSinceLastMessage[2] = 1

	for _, g := range r.groups {
		if g.leader == 2 {
			g.leader = g.members[1].Node
			g.term = g.term + 1
		}
	}

	r.tick(75)
	r.wantReplicasOn(2, 1, 2, 3)
	r.tick(100)
	for g := range r.groups {
		if on, atRest := r.replicaNodesOf(g); slices.Contains(on, 2) || !atRest {
			t.Errorf(
				"after the replacement timeout, group %d is on %v (stable: %v), want it stable and off dead node 2",
				g, on, atRest)
		}
	}

	if slices.Contains(r.metadataVoters, 2) || len(r.metadataVoters) != 3 {
		t.Errorf("metadata voters after the replacement timeout = %v, want 3 voters without dead node 2",
			r.metadataVoters)
	}

	// The cluster metadata must still list the dead node's two old replicas, so that the node
	// deletes them if it ever returns.
	if got := len(r.metadataStateMachine.State().Removals(2)); got != 2 {
		t.Errorf("pending replica removals on the dead node = %d, want 2", got)
	}
}

func TestZeroTimeoutDisablesNodeReplacement(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 1, 3)
	r.ticksSinceLastMessage[2] = 1
	r.tick(5000)
	r.wantReplicasOn(2, 1, 2, 3)
}

func TestMoveRetargetedWhenDestinationDies(t *testing.T) {
	r := newTestCluster(t, 80, "", "", "", "", "")
	r.createTopic("t", 1, 3)
	r.tick(40)
	r.blockReplicaMoves = true
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: 2, Voters: []uint64{2, 3, 4}}},
	})
	r.tick(40)
	r.ticksSinceLastMessage[4] = 1
	r.tick(120)
	r.blockReplicaMoves = false
	r.tick(40)

	// The destination, node 4, has died. The controller must choose node 1 instead, because node 1
	// has the lowest load and still has its replica.
	r.wantReplicasOn(2, 1, 2, 3)
}

func TestReplaceRemovedNodeImmediately(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 1, 3)
	r.tick(40)
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: 3, Force: true}},
	})
	r.tick(40)
	r.wantReplicasOn(2, 1, 2, 4)
	if !slices.Equal(r.metadataVoters, []raftcore.NodeID{1, 2, 4}) {
		t.Fatalf("metadata voters after removing node 3 = %v, want [1 2 4]", r.metadataVoters)
	}
}

func TestReplaceFailedReplicaAfterTimeout(t *testing.T) {
	r := newTestCluster(t, 80, "", "", "", "")
	r.createTopic("t", 1, 3)
	r.nodeReportMutators[3] = func(rep *raftv1.NodeReport) {
		rep.Failed = append(rep.Failed, &raftv1.FailedReplica{GroupId: 2, ReplicaId: 3, Reason: "planted"})
	}
	r.tick(70)
	r.wantReplicasOn(2, 1, 2, 3)
	r.tick(60)
	r.wantReplicasOn(2, 1, 2, 4)
}

func TestReplaceSpreadsRacksAndSkipsFullDisk(t *testing.T) {
	r := newTestCluster(t, 0, "a", "b", "c", "a", "c", "c")
	r.createTopic("t", 1, 3)
	r.nodeReportMutators[5] = func(rep *raftv1.NodeReport) { rep.DiskFull = true }
	r.tick(40)
	r.wantReplicasOn(2, 1, 2, 3)
	r.drainNode(3)
	r.tick(100)

	// The controller must replace node 3 with node 6. Node 4 is in the same rack as node 1, and
	// node 5's disk is full.
	r.wantReplicasOn(2, 1, 2, 6)
}

func TestMoveCompletesOnlyOnExactMembership(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 1, 3)
	r.blockReplicaMoves = true
	r.tick(40)

	out := r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: 2, Voters: []uint64{1, 2, 4}}},
	})
	target := out.Value.(*metadata.Target)
	g := r.groups[2]
	wantOpen := func(why string) {
		t.Helper()
		r.tick(40)
		if r.countLoggedActions("settled") != 0 {
			t.Fatalf("move was completed %s, want it still in progress", why)
		}
	}

	wantOpen("where it was")
	g.members = target.Voters
	wantOpen("by a leader that has not received the target")
	g.appliedReplicaSetID = target.ID
	r.nodeReportMutators[g.leader] = func(rep *raftv1.NodeReport) {
		rep.Led[0].ConfState.VotersOutgoing = []uint64{1, 2, 3}
	}
	wantOpen("in a joint configuration")
	r.nodeReportMutators[g.leader] = func(rep *raftv1.NodeReport) { rep.Led[0].ConfState.Learners = []uint64{9} }
	wantOpen("with a learner too many")
	delete(r.nodeReportMutators, g.leader)
	r.tick(10)
	r.wantReplicasOn(2, 1, 2, 4)
}

func TestMoveIgnoresStaleLeaderReport(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	r.createTopic("t", 1, 3)
	r.blockReplicaMoves = true
	r.tick(40)

	out := r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: 2, Voters: []uint64{1, 2, 4}}},
	})
	target := out.Value.(*metadata.Target)
	r.groups[2].leader = 2
	r.groups[2].term = 9

	// Node 3 is a deposed leader that still reports leading the Raft group.
	r.nodeReportMutators[3] = func(rep *raftv1.NodeReport) {
		rep.Led = append(rep.Led, &raftv1.LedGroup{
			GroupId:   2,
			Term:      2,
			TargetId:  target.ID,
			ConfState: &raftv1.ConfState{Voters: []uint64{1, 2, 4}},
		})
	}

	r.tick(60)
	if r.countLoggedActions("settled") != 0 {
		t.Fatal("a deposed leader's report completed the move, want the report ignored")
	}
}

func TestHealthCheckWarnsOfPersistentLag(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.createTopic("t", 1, 3)
	r.groups[2].laggingReplicas = []uint64{2}
	r.tick(30)
	if f := r.healthFindings.Load(); len(f) != 0 {
		t.Fatalf("health findings after brief replica lag = %v, want none", f)
	}

	r.tick(55)
	r.groups[2].laggingReplicas = []uint64{2, 3} // replica 3 lags only briefly
	r.tick(5)

	// A node of release 0.6.0 parses this sentence to merge the findings, so its wording must not change.
	const what = "the replica of Raft group 2 on node 2 lags behind the leader"
	if f := r.healthFindings.Load(); len(f) != 1 || f[0].What != what ||
		f[0].Kind != healthkind.ReplicaLagging || f[0].Node != 2 || f[0].Group != 2 {
		t.Fatalf("health findings after persistent replica lag = %v, want only one, for group 2 on node 2", f)
	}

	// The lag of a failed replica is not reported, because its failure is reported separately.
	r.nodeReportMutators[2] = func(rep *raftv1.NodeReport) {
		rep.Failed = []*raftv1.FailedReplica{{GroupId: 2, ReplicaId: 2, Reason: "planted"}}
	}
	r.tick(10)
	if f := r.healthFindings.Load(); len(f) != 0 {
		t.Fatalf("health findings for a lagging replica that has failed = %v, want none", f)
	}

	delete(r.nodeReportMutators, 2)
	r.ticksSinceLastMessage[2] = 20 // the lag of a dead node is not reported
	r.tick(10)
	if f := r.healthFindings.Load(); len(f) != 0 {
		t.Fatalf("health findings for a lagging replica on a dead node = %v, want none", f)
	}
}

func TestHealthCheckIgnoresLagOfRemovedNode(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "")
	r.createTopic("t", 1, 3)
	r.tick(40)
	r.groups[2].laggingReplicas = []uint64{2}
	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: 2, Force: true}},
	})
	r.tick(100)
	if f := r.healthFindings.Load(); len(f) != 1 || !strings.Contains(f[0].What, "cannot be moved off node 2") {
		t.Fatalf(
			"health findings for a lagging replica on a removed node = %v, want only \"cannot be moved off node 2\"", f)
	}
}

func TestVoterRemovalWaitsForRestartingNode(t *testing.T) {
	for name, c := range map[string]struct {
		comes bool
		want  []raftcore.NodeID
	}{"it comes back": {true, []raftcore.NodeID{1, 3, 4}}, "it is dead": {false, []raftcore.NodeID{1, 3}}} {
		t.Run(name, func(t *testing.T) {
			r := newTestCluster(t, 0, make([]string, 4)...)
			r.drainNode(2)
			r.ticksSinceLastMessage[4] = 1
			r.tick(50)
			if !slices.Equal(r.metadataVoters, []raftcore.NodeID{1, 2, 3}) {
				t.Fatalf("metadata voters while spare node 4 may be restarting = %v, want [1 2 3]; actions: %v",
					r.metadataVoters, r.controllerActionLog)
			}
			if c.comes {
				delete(r.ticksSinceLastMessage, 4)
			}

			r.tick(100)
			if got := slices.Sorted(slices.Values(r.metadataVoters)); !slices.Equal(got, c.want) {
				t.Errorf("metadata voters after draining node 2 = %v, want %v; actions: %v",
					got, c.want, r.controllerActionLog)
			}
		})
	}
}

func TestMetadataVoterSelection(t *testing.T) {
	for _, c := range []struct {
		name           string
		nodes          int
		now            []raftcore.NodeID
		draining, dead []raftcore.NodeID
		want           []raftcore.NodeID
	}{
		{"three of four", 4, []raftcore.NodeID{1, 2, 3}, nil, nil, []raftcore.NodeID{1, 2, 3}},
		{"five of five", 5, []raftcore.NodeID{1, 2, 3}, nil, nil, []raftcore.NodeID{1, 2, 3, 4, 5}},
		{"five of seven", 7, []raftcore.NodeID{1, 2, 3}, nil, nil, []raftcore.NodeID{1, 2, 3, 4, 5}},
		{"four are one too many", 4, []raftcore.NodeID{1, 2, 3, 4}, nil, nil, []raftcore.NodeID{1, 2, 3}},
		{"one and a second node", 2, []raftcore.NodeID{1}, nil, nil, []raftcore.NodeID{1}},
		{"one and two more", 3, []raftcore.NodeID{1}, nil, nil, []raftcore.NodeID{1, 2, 3}},
		{"a drain with a spare", 4, []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{1}, nil, []raftcore.NodeID{2, 3, 4}},
		{"a drain without", 3, []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{2}, nil, []raftcore.NodeID{1, 3}},
		{"a drain of one of five",
			5, []raftcore.NodeID{1, 2, 3, 4, 5}, []raftcore.NodeID{2}, nil, []raftcore.NodeID{1, 3, 4}},
		{"a dead one with a spare",
			4, []raftcore.NodeID{1, 2, 3}, nil, []raftcore.NodeID{3}, []raftcore.NodeID{1, 2, 4}},
		{"a dead one without", 3, []raftcore.NodeID{1, 2, 3}, nil, []raftcore.NodeID{3}, []raftcore.NodeID{1, 2, 3}},
		{"a dead one of five",
			5, []raftcore.NodeID{1, 2, 3, 4, 5}, nil, []raftcore.NodeID{5}, []raftcore.NodeID{1, 2, 3, 4, 5}},
		{"a dead one of four", 4, []raftcore.NodeID{1, 2, 3, 4}, nil, []raftcore.NodeID{2}, []raftcore.NodeID{1, 3, 4}},
		{"a drain while another one is dead",
			3, []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{2}, []raftcore.NodeID{3}, []raftcore.NodeID{1, 3}},
		{"all draining", 3, []raftcore.NodeID{1, 2, 3}, []raftcore.NodeID{1, 2, 3}, nil, []raftcore.NodeID{1, 2, 3}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newTestCluster(t, 80, make([]string, c.nodes)...)
			r.metadataVoters = c.now
			r.isMetadataLeader = false
			r.tick(1)
			r.blockReplicaMoves = true
			for _, n := range c.dead {
				r.ticksSinceLastMessage[n] = 100
			}

			for _, n := range c.draining {
				r.drainNode(uint64(n))
			}

			r.isMetadataLeader = true
			r.blockReplicaMoves = false
			r.tick(100)
			if got := slices.Sorted(slices.Values(r.metadataVoters)); !slices.Equal(got, c.want) {
				t.Fatalf("selected metadata voters = %v, want %v; actions: %v", got, c.want, r.controllerActionLog)
			}
		})
	}
}
