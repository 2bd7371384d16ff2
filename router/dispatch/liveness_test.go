package dispatch

import (
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func (r *coreFixture) tick(n int) {
	for range n {
		r.core.Tick()
		r.runUntilIdle()
	}
}

// addSecondNode adds node 2 to the cluster.
func (r *coreFixture) addSecondNode(t *testing.T) {
	t.Helper()
	r.proposeCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		Node: newRegisteredNode(1)}}})

	// Wait for the Controller to record the voters of the metadata Raft group. No node can join
	// before that.
	r.tick(4 * electionTimeoutTicksDefault)
	res := r.proposeCommand(&metav1.Command{
		Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: newJoiningNode("t")}},
	})
	if n, ok := res.Outcome.Value.(*metav1.Node); !ok || n.GetNodeId() != 2 {
		t.Fatalf("JoinNode proposal = %+v, want node ID 2", res)
	}
	r.runUntilIdle()
}

func TestLivenessDetectsSilentNode(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	live := func() *Liveness { return r.core.cfg.Tables.Liveness() }
	r.tick(1)
	if !live().Alive(2) || !live().Alive(1) || !live().Alive(99) {
		t.Fatal("Alive() = false for a newly joined, the local or an unknown node, want true for all three")
	}

	r.tick(electionTimeoutTicksDefault)
	r.core.Frame(2, &raftv1.Frame{Controls: []*raftv1.Control{{Kind: raftv1.Control_KIND_ALIVE}}})
	r.tick(electionTimeoutTicksDefault)
	if !live().Alive(2) {
		t.Fatal("Alive(2) within an election timeout of its heartbeat = false, want true")
	}

	r.tick(electionTimeoutTicksDefault - 1)
	if silent, known := live().Silence(2); live().Alive(2) || !known || silent >= 2*electionTimeoutTicksDefault {
		t.Fatalf("after missed heartbeats, Silence(2) = %d, %v and Alive(2) = %v, want under %d ticks, true and false",
			silent, known, live().Alive(2), 2*electionTimeoutTicksDefault)
	}

	r.core.Frame(2, &raftv1.Frame{})
	r.tick(1)
	if !live().Alive(2) {
		t.Fatal("Alive(2) after a new frame from node 2 = false, want true")
	}
}

func TestLivenessHeartbeatEveryTick(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	r.sentControlMessages = nil
	r.tick(3)

	alive := 0
	for _, c := range r.sentControlMessages {
		if c.GetKind() == raftv1.Control_KIND_ALIVE {
			alive++
		}
	}

	if alive != 3 {
		t.Fatalf("sent %d heartbeats to one peer in 3 ticks, want 3", alive)
	}
}

func TestLivenessTracksStoppingNode(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	live := r.core.Liveness
	r.core.Frame(2, &raftv1.Frame{Header: &raftv1.Header{StartNumber: 1}})
	r.tick(1)

	stopping := &raftv1.Frame{
		Header:   &raftv1.Header{StartNumber: 1},
		Controls: []*raftv1.Control{{Kind: raftv1.Control_KIND_STOPPING}},
	}
	r.core.Frame(2, stopping)
	r.runUntilIdle()
	if !live().Leaving(2) || live().Leaving(1) || !live().Alive(2) {
		t.Fatalf("Liveness() right after KIND_STOPPING from node 2 = %+v, want only node 2 leaving, and still alive",
			live())
	}

	r.tick(electionTimeoutTicksDefault - 1)
	if !live().Leaving(2) {
		t.Fatal("Leaving(2) within an election timeout of KIND_STOPPING = false, want true")
	}

	r.tick(1)
	if live().Leaving(2) {
		t.Fatal("Leaving(2) an election timeout after the last KIND_STOPPING = true, want false")
	}

	r.core.Frame(2, stopping)
	r.core.Frame(2, &raftv1.Frame{Header: &raftv1.Header{StartNumber: 2}})
	r.tick(1)
	if live().Leaving(2) {
		t.Fatal("Leaving(2) after node 2 restarted = true, want false")
	}

	r.sentControlMessages = nil
	r.core.Leave()
	r.runUntilIdle()
	r.tick(3)

	said := 0
	for _, c := range r.sentControlMessages {
		switch c.GetKind() {
		case raftv1.Control_KIND_STOPPING:
			said++
		case raftv1.Control_KIND_ALIVE:
			t.Fatal("node sent KIND_ALIVE after Leave(), want KIND_STOPPING instead")
		}
	}

	if said != 4 || !live().Leaving(1) {
		t.Fatalf("sent %d leaving notices to one peer, want 4 (one immediately, one per tick); "+
			"marked as leaving locally: %v", said, live().Leaving(1))
	}
}

func TestLivenessTracksPeerOutageAndRecovery(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	live := r.core.Liveness
	frame := func(start uint64) { r.core.Frame(2, &raftv1.Frame{Header: &raftv1.Header{StartNumber: start}}) }
	state := func(what string, silent, returned bool) {
		t.Helper()
		r.runUntilIdle()
		if live().isUnresponsive(2) != silent || live().recentlyRecovered(2) != returned {
			t.Fatalf("%s: isUnresponsive(2), recentlyRecovered(2) = %v, %v, want %v, %v",
				what, live().isUnresponsive(2), live().recentlyRecovered(2), silent, returned)
		}
	}

	for range 2 * electionTimeoutTicksDefault {
		frame(1)
		r.tick(1)
	}

	state("a frame on every tick", false, false)
	r.tick(1)
	state("one frame is missing", false, false)
	r.tick(1)
	state("two are", true, false)
	frame(1)
	r.tick(1)
	state("it is back", false, true)
	for range electionTimeoutTicksDefault {
		frame(1)
		r.tick(1)
	}

	state("for an election timeout", false, false)
	frame(2)
	r.tick(1)
	state("after a restart", false, true)
	for range electionTimeoutTicksDefault {
		frame(2)
		r.tick(1)
	}

	state("long ago", false, false)
	r.core.Gone(2)
	state("its port refuses", true, false)
}

func TestStatusReportsCoverAllLeaderReplicas(t *testing.T) {
	r := newCoreFixture(t, 7)
	core := newRouter(r.core.cfg)
	core.replicasByGroup, core.groupIDs = r.core.Table().replicasByGroup, r.core.Table().groupIDs
	core.statusReporter.repeatAllUntilTick = 1
	rep := core.statusReporter.buildNodeReport()
	led := map[uint64]*raftv1.LedGroup{}
	for _, g := range rep.GetLed() {
		led[g.GetGroupId()] = g
	}

	g := led[7]
	if rep.GetLedCount() != 2 || g.GetTerm() < 2 || g.GetLeaderId() != 1 || len(g.GetConfState().GetVoters()) != 1 ||
		len(g.GetLagging()) != 0 {
		t.Fatalf(
			"buildNodeReport() = %v, want 2 led groups, and group 7 with term >= 2, leader 1, one voter and no lag",
			rep)
	}

	if len(r.sentReports) != 0 {
		t.Fatalf("metadata leader sent node reports to peers: %v, want none", r.sentReports)
	}

	var many []raftcore.GroupID
	for g := range raftcore.GroupID(leaderReplicasPerReportMax + 10) {
		many = append(many, g+2)
	}

	r = newCoreFixture(t, many...)
	core = newRouter(r.core.cfg)
	core.replicasByGroup, core.groupIDs = r.core.Table().replicasByGroup, r.core.Table().groupIDs
	core.statusReporter.repeatAllUntilTick = 1
	seen := map[uint64]bool{}

	for range 2 {
		rep := core.statusReporter.buildNodeReport()
		if len(rep.GetLed()) != leaderReplicasPerReportMax || rep.GetLedCount() != uint32(len(many)+1) {
			t.Fatalf("buildNodeReport() lists %d of %d led groups, want %d of %d",
				len(rep.GetLed()), rep.GetLedCount(), leaderReplicasPerReportMax, len(many)+1)
		}
		for _, g := range rep.GetLed() {
			seen[g.GetGroupId()] = true
		}
	}

	if len(seen) != len(many)+1 {
		t.Fatalf("two node reports cover %d groups, want all %d", len(seen), len(many)+1)
	}
}

func TestStatusReportsCoverAllFailedReplicas(t *testing.T) {
	r := newCoreFixture(t, 2, 3, 4)
	core := newRouter(r.core.cfg)
	core.replicasByGroup, core.groupIDs = r.core.Table().replicasByGroup, r.core.Table().groupIDs
	core.cfg.Limits.FailedPerReportMax = 2
	for g := range raftcore.GroupID(3) {
		core.replicasByGroup[g+2].Status.Fail(g+2, 5, 1, "planted")
	}

	seen := map[uint64]int{}
	for range 3 {
		rep := core.statusReporter.buildNodeReport()
		if len(rep.GetFailed()) != 2 || rep.GetFailedCount() != 3 {
			t.Fatalf("buildNodeReport() = %v, want 2 of 3 failed replicas listed", rep)
		}
		for _, f := range rep.GetFailed() {
			seen[f.GetGroupId()]++
		}
	}

	if seen[2] != 2 || seen[3] != 2 || seen[4] != 2 {
		t.Errorf("failures listed per group in three node reports = %v, want 2 each for groups 2, 3 and 4", seen)
	}
}

func TestLeaderTransferFromUnknownNodeIgnored(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	var got []*actors.TransferLeadership
	opts := []actor.PropsOption{actor.WithDispatcher(r)}
	root := r.core.system.Root
	replica := root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		if m, ok := ctx.Message().(*actors.TransferLeadership); ok {
			got = append(got, m)
		}
	}, opts...))

	rt := newRouter(r.core.cfg)
	rt.meta = r.core.Table().Meta
	rt.replicasByGroup = map[raftcore.GroupID]*ReplicaHandle{7: {Group: 7, PID: replica}}
	router := root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		if m, ok := ctx.Message().(*InboundFrame); ok {
			rt.handleFrame(ctx, m)
		}
	}, opts...))

	for _, from := range []raftcore.NodeID{3, 2} {
		root.Send(router, &InboundFrame{From: from, Frame: &raftv1.Frame{Controls: []*raftv1.Control{{
			Kind: raftv1.Control_KIND_TRANSFER, GroupId: 7, ReplicaId: uint64(from), Term: 4}}}})
	}

	r.runUntilIdle()
	if len(got) != 1 || got[0].ToReplica != 2 || got[0].Term != 4 {
		t.Fatalf("replica received transfer requests %+v, want only the one from member node 2 (replica 2, term 4)",
			got)
	}
}

func TestLivenessReportsWhetherNodeIsStable(t *testing.T) {
	l := &Liveness{
		stoppingNodes:          []raftcore.NodeID{2},
		unresponsiveNodes:      []raftcore.NodeID{3},
		recentlyRecoveredNodes: []raftcore.NodeID{4},
	}

	for n := raftcore.NodeID(1); n <= 4; n++ {
		if got := l.IsStable(n); got != (n == 1) {
			t.Errorf("IsStable(%d) = %t, want %t", n, got, n == 1)
		}
	}
}
