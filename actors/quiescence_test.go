package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// newQuiescedGroup returns a Raft group that has committed one payload and quiesced.
func newQuiescedGroup(t *testing.T) *testRaftGroup {
	t.Helper()
	g := newGroupWithQuiescence(t, LogRetention{}, true)
	g.propose("one")
	g.tickUntil("all replicas are quiesced", g.allQuiesced)
	return g
}

func (g *testRaftGroup) allQuiesced() bool {
	for _, id := range []raftcore.NodeID{1, 2, 3} {
		if !g.nodes[id].status().Quiet {
			return false
		}
	}
	return true
}

func TestQuiesceStopsMessagesUntilAppend(t *testing.T) {
	g := newQuiescedGroup(t)
	before := g.sentMessageCount
	term := g.nodes[1].status().Term
	g.tick(50 * ElectionTicksDefault)
	if n := g.sentMessageCount - before; n != 0 || !g.allQuiesced() {
		t.Fatalf("idle group sent %d messages, quiesced = %v, want 0, true", n, g.allQuiesced())
	}
	if st := g.nodes[1].status(); st.Role != raftcore.Leader || st.Term != term {
		t.Fatalf("status after 50 quiesced election timeouts = %+v, want leader in term %d", st, term)
	}

	g.propose("two") // commits without a tick
	for id, m := range g.nodes {
		if m.status().Quiet {
			t.Errorf("node %d is quiesced after an append, want it awake", id)
		}
	}

	if c := &g.nodes[1].counters; c.Quiescings.Load() != 1 || c.QuietEnds.Load() != 1 {
		t.Errorf("leader quiesced %d times and woke %d times, want 1 and 1", c.Quiescings.Load(), c.QuietEnds.Load())
	}

	g.tickUntil("all replicas are quiesced again", g.allQuiesced)
	if st := g.nodes[2].status(); st.Term != term || len(g.nodes[2].stateMachine.payloads) != 2 {
		t.Errorf("follower status = %+v with payloads %q, want term %d and 2 payloads",
			st, g.nodes[2].stateMachine.payloads, term)
	}
}

func TestAppendToQuiescedGroupNeedsNoHeartbeat(t *testing.T) {
	g := newQuiescedGroup(t)
	for range 5 {
		before := g.sentMessageCount
		g.propose("more")
		g.tick(1)
		if !g.allQuiesced() {
			t.Fatal("group is awake one idle tick after an append, want it quiesced")
		}

		// Each follower accounts for four messages: the append, its acknowledgment, the commit
		// index update and the request to quiesce.
		if n := g.sentMessageCount - before; n != 8 {
			t.Errorf("an append to a quiesced group took %d messages, want 8", n)
		}
	}
}

func TestQuiesceRecoversFromLostCommitUpdate(t *testing.T) {
	g := newGroupWithQuiescence(t, LogRetention{}, true)
	g.tickUntil("all replicas are quiesced", g.allQuiesced)
	g.delayCommitUpdatesTo[3] = true
	g.propose("one")

	term := g.nodes[1].status().Term
	g.tick(1)
	if !g.nodes[1].status().Quiet || g.nodes[3].status().Quiet {
		t.Fatalf("quiesced: leader %v, follower that missed the commit %v; want true, false",
			g.nodes[1].status().Quiet, g.nodes[3].status().Quiet)
	}

	g.tick(ElectionTicksDefault - 2)
	if st := g.nodes[3].status(); !g.allQuiesced() || st.Term != term || st.Commit != g.nodes[1].status().Commit {
		t.Errorf("follower status after a lost commit update = %+v, want the leader's commit index, "+
			"term %d and all replicas quiesced", st, term)
	}
}

func TestQuiesceWaitsForLateCommitUpdate(t *testing.T) {
	g := newGroupWithQuiescence(t, LogRetention{}, false)
	m := g.nodes[3]
	m.queueForReplica(&WaitReadableRequest{Reply: make(chan error, 1)}) // only readers get commit updates
	g.runUntilIdle()

	g.delayCommitUpdatesTo[3] = true
	g.propose("one")
	st := g.nodes[1].status()
	m.queueForReplica(&LeaderQuiesced{1, st.Term, st.Commit})
	g.runUntilIdle()

	before := g.sentMessageCount
	if m.status().Quiet || m.status().Last != st.Commit || m.status().Commit == st.Commit {
		t.Fatalf("follower status before the commit update = %+v, want awake with last entry %d uncommitted",
			m.status(), st.Commit)
	}

	for _, tell := range g.delayedCommitUpdates {
		tell()
	}

	g.runUntilIdle()
	if !m.status().Quiet || g.sentMessageCount != before {
		t.Errorf("after the late commit update: quiesced = %v, %d messages sent, want true, 0",
			m.status().Quiet, g.sentMessageCount-before)
	}
}

func TestQuiesceRequiresMatchingLeaderAndLog(t *testing.T) {
	g := newGroupWithQuiescence(t, LogRetention{}, false)
	g.propose("one")
	m := g.nodes[2]
	g.tickUntil("node 2 has applied the entry", func() bool {
		return m.status().Applied == m.status().Last && m.status().Commit == g.nodes[1].status().Last
	})

	st := m.status()
	for name, q := range map[string]LeaderQuiesced{
		"another term":       {1, st.Term - 1, st.Commit},
		"a later term":       {1, st.Term + 1, st.Commit},
		"commit is further":  {1, st.Term, st.Commit + 1},
		"commit is not here": {1, st.Term, st.Commit - 1},
		"not its leader":     {3, st.Term, st.Commit},
	} {
		m.queueForReplica(&q)
		g.runUntilIdle()
		if m.status().Quiet {
			t.Errorf("follower quiesced on a mismatched LeaderQuiesced (%s), want it awake", name)
		}
	}

	g.nodes[1].queueForReplica(&LeaderQuiesced{2, st.Term, st.Commit})
	m.queueForReplica(&LeaderQuiesced{1, st.Term, st.Commit})
	g.runUntilIdle()
	if !m.status().Quiet || g.nodes[1].status().Quiet {
		t.Errorf("after LeaderQuiesced, follower quiesced = %v, leader quiesced = %v, want true, false",
			m.status().Quiet, g.nodes[1].status().Quiet)
	}
}

func TestQuiesceBlockedByPendingWork(t *testing.T) {
	for name, hinder := range map[string]func(*testRaftGroup){
		"a member is silent": func(g *testRaftGroup) {
			g.isolatedNodes[3] = true
			g.propose("two")
		},
		"a target is not reached": func(g *testRaftGroup) { g.requestMoveToMissingNode() },
		"a target has come while leadership was to go to who did not take it": func(g *testRaftGroup) {
			g.startTransferToIsolatedNode()
			g.requestMoveToMissingNode()
		},
		"somebody reads": func(g *testRaftGroup) {
			g.nodes[1].queueForReplica(&ReadEndOffset{new(readErrorRecorder)})
			g.isolatedNodes[2], g.isolatedNodes[3] = true, true
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newQuiescedGroup(t)
			before := g.nodes[1].counters.Quiescings.Load()
			hinder(g)
			g.tick(6 * ElectionTicksDefault)
			if n := g.nodes[1].counters.Quiescings.Load() - before; n != 0 {
				t.Errorf("leader quiesced %d times with work pending, want 0", n)
			}
		})
	}
}

// startTransferToIsolatedNode starts a leadership transfer to node 2 whose messages are dropped.
func (g *testRaftGroup) startTransferToIsolatedNode() {
	g.isolatedNodes[2] = true
	g.nodes[1].queueForReplica(&TransferLeadership{ToNode: 2})
	g.runUntilIdle()
	g.isolatedNodes[2] = false
}

// requestMoveToMissingNode sets a target membership that includes node 4, which does not exist.
func (g *testRaftGroup) requestMoveToMissingNode() {
	for _, m := range g.nodes {
		m.queueForReplica(&SetTargetMembership{
			raftcore.TargetMembership{ID: 1, Voters: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 4: 4}},
		})
	}
}

// readErrorRecorder records the error of a linearizable read.
type readErrorRecorder struct{ err error }

func (e *readErrorRecorder) OnEndOffset(_, _ raftcore.Offset, _ uint64, err error) { e.err = err }

func TestQuiescedFollowersReplaceDeadLeader(t *testing.T) {
	g := newQuiescedGroup(t)
	g.isolatedNodes[1] = true
	for _, id := range []raftcore.NodeID{2, 3} {
		// Wrongly suspect the other follower.
		g.nodes[id].queueForReplica(&NodeSuspectedDown{Node: 5 - id})
		g.nodes[id].queueForReplica(&NodeSuspectedDown{Node: 1})
	}

	g.runUntilIdle()
	if st := g.nodes[2].status(); st.Role != raftcore.Leader || st.Commit != st.Last {
		t.Errorf("node 2 after NodeSuspectedDown(leader) = %+v, want a leader with its whole log committed", st)
	}
}

func TestQuiesceCanceledIfLeaderMayBeDown(t *testing.T) {
	g := newGroupWithQuiescence(t, LogRetention{}, false)
	g.propose("one")
	g.tickUntil("all replicas have the entry", func() bool { return !g.nodes[1].status().UnderReplicated() })
	st := g.nodes[1].status()
	g.isolatedNodes[1] = true
	for _, id := range []raftcore.NodeID{2, 3} {
		g.nodes[id].queueForReplica(&LeaderQuiesced{From: 1, Term: st.Term, Commit: st.Commit})
		g.nodes[id].queueForReplica(&NodeSuspectedDown{Node: 1})
	}

	g.tick(5 * ElectionTicksDefault)
	if st := g.nodes[2].status(); st.Leader == 1 || st.Leader == 0 {
		t.Errorf("node 2 after NodeSuspectedDown(leader 1) = %+v, want a new leader", st)
	}
}

func TestQuiescedLeaderWakesIfMemberIsDown(t *testing.T) {
	g := newQuiescedGroup(t)
	g.isolatedNodes[3] = true

	// A node that hosts no member must not wake the leader.
	g.nodes[1].queueForReplica(&NodeSuspectedDown{Node: 9})
	g.runUntilIdle()
	if !g.nodes[1].status().Quiet {
		t.Error("NodeSuspectedDown(non-member) woke the leader, want it quiesced")
	}

	g.nodes[1].queueForReplica(&NodeSuspectedDown{Node: 3})
	g.tick(3 * ElectionTicksDefault)
	if st := g.nodes[1].status(); st.Quiet || !st.UnderReplicated() || st.Role != raftcore.Leader {
		t.Errorf("status after NodeSuspectedDown(member) = %+v, want an awake, under-replicated leader", st)
	}

	g.isolatedNodes[3] = false
	g.tickUntil("all replicas are quiesced again", g.allQuiesced)

	// The leader quiesced as soon as node 3 responded. Its status must show node 3 as caught up.
	if st := g.nodes[1].status(); st.UnderReplicated() {
		t.Errorf("quiesced leader after node 3 returned = %+v, want it not under-replicated", st)
	}
}

func TestQuiesceSkipsDownMemberUntilItReturns(t *testing.T) {
	g := newQuiescedGroup(t)
	g.downNodes[3] = true
	g.isolatedNodes[3] = true
	g.propose("two") // node 3 misses this entry
	for _, id := range []raftcore.NodeID{1, 2} {
		g.nodes[id].queueForReplica(&NodeSuspectedDown{Node: 3})
	}

	g.tickUntil("nodes 1 and 2 are quiesced", func() bool {
		return g.nodes[1].status().Quiet && g.nodes[2].status().Quiet
	})
	if st := g.nodes[1].status(); !st.UnderReplicated() || st.Role != raftcore.Leader {
		t.Fatalf("quiesced status with node 3 down = %+v, want an under-replicated leader", st)
	}

	before := g.sentMessageCount
	g.tick(5 * ElectionTicksDefault)
	if n := g.sentMessageCount - before; n != 0 {
		t.Fatalf("quiesced group sent %d messages, want 0", n)
	}

	delete(g.downNodes, 3)
	delete(g.isolatedNodes, 3)
	for _, id := range []raftcore.NodeID{1, 2} {
		g.nodes[id].queueForReplica(&NodeReachable{3})
	}

	g.runUntilIdle()
	if g.nodes[1].status().Quiet {
		t.Fatal("leader is quiesced after NodeReachable(lagging member), want it awake")
	}

	g.tickUntil("all replicas are quiesced", g.allQuiesced)
	if st := g.nodes[3].status(); st.Commit != g.nodes[1].status().Commit || g.nodes[1].status().UnderReplicated() {
		t.Errorf("node 3 after it returned = %+v, want the leader's commit index and a fully replicated group", st)
	}
}

func TestQuiescedLeaderIgnoresLateResponses(t *testing.T) {
	g := newQuiescedGroup(t)
	leader := g.nodes[1]
	answer := func(h *raftv1.GroupHeartbeat) {
		h.GroupId = uint64(testGroupID)
		h.FromReplica = 2
		h.ToReplica = 1
		h.Response = true
		leader.queueForReplica(&InboundMessages{From: 2, Heartbeats: []*raftv1.GroupHeartbeat{h}})
		g.runUntilIdle()
	}

	term := leader.status().Term
	stepped := leader.raftCounters.Stepped.Load()
	for range 3 {
		answer(&raftv1.GroupHeartbeat{Term: term})
	}

	if !g.allQuiesced() || leader.raftCounters.Stepped.Load() != stepped+3 {
		t.Fatal("a response to an earlier message woke the group or was not stepped")
	}

	// A late response to a ReadIndex heartbeat must not wake the leader either.
	answer(&raftv1.GroupHeartbeat{Term: term, Context: make([]byte, 8)})
	stored := func(reject bool) {
		leader.queueForReplica(&InboundMessages{
			From: 2,
			Envelopes: []*raftv1.Envelope{{
				GroupId:     uint64(testGroupID),
				FromReplica: 2,
				ToReplica:   1,
				Term:        term,
				Type:        raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
				Index:       uint64(leader.status().Last),
				Reject:      reject,
			}},
		})
		g.runUntilIdle()
	}

	stored(false)
	if !g.allQuiesced() {
		t.Error("a late heartbeat or append response woke the group, want it quiesced")
	}

	stored(true)
	if leader.status().Quiet {
		t.Error("leader is quiesced after a rejected append, want it awake")
	}
}

func TestQuiesceRequiresQuorum(t *testing.T) {
	g := newQuiescedGroup(t)
	for _, id := range []raftcore.NodeID{2, 3} {
		g.downNodes[id] = true
		g.isolatedNodes[id] = true
		g.nodes[1].queueForReplica(&NodeSuspectedDown{Node: id})
	}

	g.tick(6 * ElectionTicksDefault)
	if st := g.nodes[1].status(); st.Quiet || st.Role == raftcore.Leader {
		t.Errorf("status without a quorum = %+v, want an awake non-leader", st)
	}
}

func TestQuiesceRecoversFromLostMessage(t *testing.T) {
	g := newGroupWithQuiescence(t, LogRetention{}, true)
	g.dropControlMessagesTo[3] = true
	g.propose("one")
	term := g.nodes[1].status().Term
	g.tickUntil("nodes 1 and 2 are quiesced", func() bool {
		return g.nodes[1].status().Quiet && g.nodes[2].status().Quiet
	})
	g.dropControlMessagesTo[3] = false
	g.tickUntil("all replicas are quiesced", g.allQuiesced)
	if st := g.nodes[1].status(); st.Role != raftcore.Leader || st.Term != term {
		t.Errorf("status after a lost quiesce message = %+v, want leader in term %d", st, term)
	}
}

func TestQuiescedLeaderWakesForRetention(t *testing.T) {
	r := newQuiescedPartition(t)
	r.tickRespectingQuiescence(10 * testRetentionCheckTicks)
	if n := r.counters.Truncations.Load(); n != 1 || r.status().LogStart != 2 || r.status().Quiet {
		t.Errorf("quiesced leader made %d retention truncations, status %+v, want 1, log start 2 and awake",
			n, r.status())
	}
}

func TestFrequentWakeupsDoNotDelayRetention(t *testing.T) {
	r := newQuiescedPartition(t)
	for range 5 {
		// Stay idle for a fifth of the retention check interval, then wake the replica with a
		// write.
		r.tickRespectingQuiescence(2 * testRetentionCheckTicks)
		r.commitPayload(encodeTestBatch(1))
	}

	if n := r.counters.Truncations.Load(); n != 1 || r.status().LogStart != 2 {
		t.Errorf("frequently woken leader made %d retention truncations, status %+v, want 1 and log start 2",
			n, r.status())
	}
}

// newQuiescedPartition returns the quiesced leader of a partition. The partition holds two records
// that have exceeded its retention time but are not deleted yet.
func newQuiescedPartition(t *testing.T) *fixture {
	t.Helper()
	r := newPartitionFixture(t, func(c *ReplicaConfig) {
		c.Retention = partition.Retention{Millis: 1000}
		c.RetentionTicks = 10 * testRetentionCheckTicks
		c.GoesQuiet = true
	})

	r.electAsLeader()
	r.commitPayload(encodeTestBatch(2))
	for range 2 {
		r.tickAndAckAll(1)
	}

	if !r.status().Quiet {
		t.Fatalf("status after 2 idle ticks = %+v, want quiesced", r.status())
	}

	r.tickRespectingQuiescence(10 * testRetentionCheckTicks)
	r.nowMillis = 5000
	return r
}

// tickRespectingQuiescence advances time in the same way as the clock actor. It notifies the
// replica only when TickCount.addTick returns true.
func (r *fixture) tickRespectingQuiescence(ticks int) {
	for range ticks {
		if r.ticks.addTick() {
			r.queueForReplica(ticksPending{})
		}
		r.ackUntilIdle(r.runUntilIdle())
	}
}

func TestQuiescedGroupIgnoresStatusPolls(t *testing.T) {
	g := newQuiescedGroup(t)
	asked := 0
	count := func() { asked++ }
	g.nodes[1].queueForReplica(&ConsumerGroupRequest{
		Request: &coordinator.GroupOffsetsRequest{Reply: func(coordinator.GroupOffsetsResponse, error) { count() }},
	})
	g.runUntilIdle()
	if asked != 1 || !g.allQuiesced() {
		t.Errorf("GroupOffsetsRequest got %d responses, quiesced = %v, want 1, true", asked, g.allQuiesced())
	}

	g.nodes[1].queueForReplica(&ConsumerGroupRequest{
		Request: &coordinator.DescribeGroupRequest{Reply: func(coordinator.GroupDescription, error) { count() }},
	})
	g.runUntilIdle()
	if asked != 2 || g.nodes[1].status().Quiet {
		t.Errorf("DescribeGroupRequest got %d responses, quiesced = %v, want 1, false",
			asked-1, g.nodes[1].status().Quiet)
	}
}

// The publisher of the offsets topic polls every second.
func TestQuiescedGroupIgnoresChangePolls(t *testing.T) {
	g := newQuiescedGroup(t)
	for _, mode := range []coordinator.ChangesMode{coordinator.ContinueTracking, coordinator.ListAllKeys} {
		responses := 0
		g.nodes[1].queueForReplica(&ConsumerGroupRequest{Request: &coordinator.ChangesRequest{
			Mode: mode, Reply: func(coordinator.ChangesPage, error) { responses++ },
		}})
		g.runUntilIdle()
		if responses != 1 || !g.allQuiesced() {
			t.Errorf("ChangesRequest(%d) got %d responses, quiesced = %v, want 1, true",
				mode, responses, g.allQuiesced())
		}
	}
}

func TestQuiescedLeaderIgnoresLostAppendReport(t *testing.T) {
	r := newQuiescedPartition(t)
	wakes := r.counters.QuietEnds.Load()
	r.queueForReplica(&PeerUnreachable{Node: 2})
	if out := r.runUntilIdle(); len(out) != 0 || !r.status().Quiet || r.counters.QuietEnds.Load() != wakes {
		t.Fatalf("PeerUnreachable woke the leader, which sent %v, want it quiesced with no messages", out)
	}

	proposals, _ := newProposals(t, "a")
	r.queueForReplica(proposals...)
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
}
