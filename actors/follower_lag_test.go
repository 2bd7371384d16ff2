package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const lagDetectionTicksMax = 4 * ElectionTicksDefault

// newGroupWithInSyncFollowers returns a Raft group whose followers are in sync.
func newGroupWithInSyncFollowers(t *testing.T, quiesces bool) *testRaftGroup {
	t.Helper()
	g := newGroupWithQuiescence(t, LogRetention{}, quiesces)

	g.propose("one")
	g.tick(3)
	g.wantInSync(false, true, true)
	return g
}

func (g *testRaftGroup) wantInSync(want ...bool) {
	g.t.Helper()
	for i, w := range want {
		if st := g.nodes[raftcore.NodeID(i+1)].status(); st.InSync != w {
			g.t.Fatalf("node %d: InSync = %v, want %v; status %+v", i+1, st.InSync, w, st)
		}
	}
}

func isAppend(e *raftv1.Envelope) bool { return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND }

// A follower that receives heartbeats but lacks even one entry must be out of sync, so that it does
// not serve consumers.
func TestFollowerWithoutAppendsIsOutOfSync(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, true)
	g.nodes[3].dropsIncoming = isAppend
	g.propose("two")
	g.tick(lagDetectionTicksMax)
	g.wantInSync(false, true, false)
	if st := g.nodes[1].status(); !st.IsInSyncVoter(st.Progress[1]) || st.IsInSyncVoter(st.Progress[2]) {
		t.Errorf("leader status = %+v, want node 2 in sync and node 3 out of sync", st)
	}

	g.nodes[3].dropsIncoming = nil
	g.tick(3)
	g.wantInSync(false, true, true)
}

func TestFollowerWithoutLeaderIsOutOfSync(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, false)
	g.isolatedNodes[3] = true
	g.tick(ElectionTicksDefault)
	g.wantInSync(false, true, false)
	g.tick(lagDetectionTicksMax)
	if st := g.nodes[3].status(); st.Leader != 0 || st.LastLeader != 1 {
		t.Errorf("isolated follower has Leader %d and LastLeader %d, want 0 and 1", st.Leader, st.LastLeader)
	}
}

// A restarted follower must not count as in sync while it receives only heartbeats. A heartbeat
// does not reveal that the follower has missed entries.
func TestRestartedFollowerWaitsForCommitIndex(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, false)
	g.nodes[3].dropsIncoming = isAppend
	g.propose("two")
	g.nodes[3].crash()
	for range lagDetectionTicksMax {
		g.tick(1)
		g.wantInSync(false, true, false)
	}
}

// A follower that lacks entries must be out of sync after the leader quiesces. Here the leader
// receives nothing from node 3, so it quiesces without waiting for node 3 to catch up.
func TestQuiescedFollowerOnOneWayLinkIsOutOfSync(t *testing.T) {
	for _, quiesceLost := range []bool{false, true} {
		g := newGroupWithInSyncFollowers(t, true)
		g.tickUntil("all are quiesced", g.allQuiesced)
		g.nodes[3].dropsIncoming = func(*raftv1.Envelope) bool { return true }
		g.downNodes[3] = true
		g.dropControlMessagesTo[3] = true
		g.propose("two")
		g.tickUntil("the leader quiesces", func() bool { return g.nodes[1].status().Quiet })
		g.wantInSync(false, true, true)
		g.dropControlMessagesTo[3] = false

		if quiesceLost {
			g.tick(retentionCheckTicksDefault)
		} else {
			g.propose("three")
			g.tick(1)
		}

		g.wantInSync(false, true, false)
	}
}

// A deposed leader must notify a quiesced follower of the new term. Here node 3 is quiesced and
// receives no Raft messages, so it misses the election.
func TestDeposedLeaderNotifiesQuiescedFollower(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, true)
	g.tickUntil("all are quiesced", g.allQuiesced)
	g.nodes[3].dropsIncoming = func(*raftv1.Envelope) bool { return true }
	g.nodes[1].queueForReplica(&TransferLeadership{ToNode: 2})
	g.tickUntil("node 2 leads", func() bool { return g.nodes[2].status().Role == raftcore.Leader })
	g.tick(1)
	g.wantInSync(true, false, false)
}

// A follower must count as in sync again even if a deposed leader once had a higher term. Node 1 is
// deposed, reaches a high term and goes down. Nodes 2 and 3 then elect a leader in a lower term.
func TestFollowerInSyncUnderLowerTermLeader(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, false)
	for _, id := range []raftcore.NodeID{2, 3} {
		g.nodes[id].dropsIncoming = func(e *raftv1.Envelope) bool { return e.GetFromReplica() == 1 }
	}

	abandonedTerm := g.nodes[1].status().Term + 10
	g.nodes[1].queueForReplica(&InboundMessages{
		From: 2,
		Envelopes: []*raftv1.Envelope{{GroupId: uint64(testGroupID), FromReplica: 2, ToReplica: 1,
			Type: raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, Term: abandonedTerm}},
	})

	g.runUntilIdle()
	g.tick(1)
	g.wantInSync(false, false, false) // nodes 2 and 3 have learned that node 1 was deposed

	g.isolatedNodes[1] = true
	isLeader := func(id raftcore.NodeID) bool { return g.nodes[id].status().Role == raftcore.Leader }
	g.tickUntil("node 2 or 3 is the leader", func() bool { return isLeader(2) || isLeader(3) })
	g.tick(lagDetectionTicksMax)
	if term := g.nodes[2].status().Term; term >= abandonedTerm {
		t.Fatalf("the new term is %d, want less than %d", term, abandonedTerm)
	}
	g.wantInSync(false, !isLeader(2), !isLeader(3))
}

type countingWatcher struct{ visibleChanges int }

func (w *countingWatcher) ReplicaChanged(visible bool) {
	if visible {
		w.visibleChanges++
	}
}

func TestIdleFollowerStaysInSyncWithoutMessages(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, true)
	g.tickUntil("all are quiesced", g.allQuiesced)
	watcher := &countingWatcher{}
	before := g.sentMessageCount
	follower := g.nodes[3]
	follower.publishedStatus.Watch(&Watch{Watcher: watcher})
	g.tick(3 * retentionCheckTicksDefault)
	g.wantInSync(false, true, true)
	if g.sentMessageCount != before || watcher.visibleChanges != 0 || !g.allQuiesced() {
		t.Fatalf("idle group sent %d messages and %d notifications, want none and all replicas quiesced",
			g.sentMessageCount-before, watcher.visibleChanges)
	}

	follower.queueForReplica(&FollowerLagNotice{Term: follower.status().Term, Commit: follower.status().Commit + 1})
	g.runUntilIdle()
	g.wantInSync(false, true, false)
	if watcher.visibleChanges != 1 || !g.allQuiesced() {
		t.Errorf("after FollowerLagNotice: %d watcher notifications, quiesced %v, want 1, true",
			watcher.visibleChanges, g.allQuiesced())
	}
}

// A follower must be in sync after it quiesces, even if it quiesces late. Here node 3 stalls for
// almost an election timeout while it applies the last entry.
func TestFollowerIsInSyncAfterLateQuiescing(t *testing.T) {
	g := newGroupWithInSyncFollowers(t, true)
	g.tickUntil("all are quiesced", g.allQuiesced)
	g.delayCommitUpdatesTo[3] = true
	g.propose("two")
	g.tickUntil("the leader quiesces", func() bool { return g.nodes[1].status().Quiet })
	g.delayCommitUpdatesTo[3] = false
	for _, deliver := range g.delayedCommitUpdates {
		deliver()
	}

	g.nodes[3].ticks.addTick()
	g.dispatcher.runOne() // node 3 applies the last entry; its write stays pending
	for range ElectionTicksDefault - 1 {
		g.nodes[3].ticks.addTick()
	}

	g.runUntilIdle()
	g.tickUntil("all are quiesced", g.allQuiesced)
	g.wantInSync(false, true, true)
}
