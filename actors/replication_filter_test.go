package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// newCountingGroup returns a Raft group, and the number of messages
// of each type that node 2 has received since its last reset.
func newCountingGroup(t *testing.T, quiesces bool) (*testRaftGroup, map[raftv1.MessageType]int) {
	t.Helper()
	g := newGroupWithQuiescence(t, LogRetention{}, quiesces)
	g.tick(2)

	received := map[raftv1.MessageType]int{}
	g.nodes[2].dropsIncoming = func(e *raftv1.Envelope) bool {
		received[e.GetType()]++
		return false
	}
	return g, received
}

// A busy follower gets one append per entry and no heartbeats. The first heartbeat after the last
// append carries the commit index.
func TestFilterSendsOnlyAppendsWhileBusy(t *testing.T) {
	g, received := newCountingGroup(t, false)
	const entries = 3 * ElectionTicksDefault
	for range entries {
		g.propose("record")
		g.tick(1)
	}

	if len(received) != 1 || received[raftv1.MessageType_MESSAGE_TYPE_APPEND] != entries {
		t.Errorf("follower received %v, want only %d appends", received, entries)
	}

	g.tick(1)
	if got, want := g.nodes[2].status().Applied, g.nodes[1].status().Last; got != want {
		t.Errorf("follower has applied index %d two ticks after the last append, want %d", got, want)
	}
}

// Appends can be stuck behind other Raft groups' data, which heartbeats overtake.
func TestFilterKeepsHeartbeatsWithoutAcks(t *testing.T) {
	g, _ := newCountingGroup(t, false)
	g.nodes[2].dropsIncoming = func(e *raftv1.Envelope) bool {
		return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND
	}

	for range 3 * ElectionTicksDefault {
		g.propose("record")
		g.tick(1)
	}

	if n := g.nodes[2].counters.Elections.Load(); n != 0 {
		t.Errorf("follower started %d elections, want 0", n)
	}
}

// Only the follower with a reader gets commit updates, and only while it has readers.
func TestFilterSendsUpdatesToReaders(t *testing.T) {
	g, _ := newCountingGroup(t, false)
	g.propose("one")

	reply := make(chan error, 1)
	g.nodes[2].queueForReplica(&WaitReadableRequest{Offset: 0, Reply: reply})
	g.runUntilIdle()
	if len(reply) != 1 || g.nodes[3].status().HighWatermark != 0 {
		t.Fatalf("reader has %d replies and node 3 has status %+v, want the record only on node 2",
			len(reply), g.nodes[3].status())
	}

	g.tick(ElectionTicksDefault)
	g.propose("two")
	if got := g.nodes[2].status().HighWatermark; got != 1 {
		t.Errorf("high watermark after the request has expired = %d, want 1", got)
	}
}

func TestFilterSendsUpdateBeforeQuiescing(t *testing.T) {
	g, _ := newCountingGroup(t, true)
	g.tickUntil("all replicas are quiesced", g.allQuiesced)
	g.propose("one")
	g.tick(1)

	if !g.allQuiesced() || g.nodes[2].status().HighWatermark != 1 {
		t.Errorf("follower's status one tick after an append = %+v, want it quiesced with the record",
			g.nodes[2].status())
	}
}

// The transport delays commit updates, so a needless one would arrive after the follower has
// quiesced, and wake it.
func TestFilterDropsUpdateAfterHeartbeat(t *testing.T) {
	g, _ := newCountingGroup(t, true)
	g.tickUntil("all replicas are quiesced", g.allQuiesced)
	g.propose("one")
	g.nodes[1].queueForReplica(&ReadEndOffset{new(readEndOffsetResult)})
	g.runUntilIdle()

	g.delayCommitUpdatesTo[2] = true
	g.tick(1)
	if !g.allQuiesced() || len(g.delayedCommitUpdates) != 0 {
		t.Errorf("quiesced = %v with %d commit updates in flight, want true and 0",
			g.allQuiesced(), len(g.delayedCommitUpdates))
	}
}

func TestFilterKeepsHeartbeatsWhenLate(t *testing.T) {
	g, received := newCountingGroup(t, false)
	g.propose("one")

	leader := g.nodes[1]
	leader.ticks.addTick()
	leader.ticks.addTick()
	leader.queueForReplica(ticksPending{})
	g.runUntilIdle()
	if n := received[raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT]; n != 1 {
		t.Errorf("follower received %d heartbeats from a leader that missed a tick, want 1", n)
	}
}

// The health check can compare the replicas of a busy Raft group only at this earlier state.
func TestStatusKeepsStateOfFollowers(t *testing.T) {
	g, _ := newCountingGroup(t, false)
	g.propose("one", "two", "three")

	follower := g.nodes[2].status()
	want := AppliedHashes{follower.Applied, follower.Hash, follower.MachineHash}
	if got := g.nodes[1].status().EarlierState; got != want {
		t.Errorf("leader's EarlierState = %+v, want the follower's state %+v", got, want)
	}
}

// When all appends in flight are lost, only an empty append restarts replication. It carries a new
// commit index as long as the other follower keeps the log growing.
func TestFilterKeepsProbeUnderLoad(t *testing.T) {
	g, _ := newCountingGroup(t, false)
	g.nodes[2].dropsIncoming = func(*raftv1.Envelope) bool { return true }
	const moreThanInFlightLimit = 300
	for range moreThanInFlightLimit {
		g.propose("lost")
	}

	g.nodes[2].dropsIncoming = nil
	for range 2 {
		g.propose("record")
		g.tick(1)
	}

	if got, want := g.nodes[2].status().Last, g.nodes[1].status().Last; got != want {
		t.Errorf("follower's last index = %d, want %d", got, want)
	}
}

// A follower's write does not wake it, but readers still see the records.
func TestCompletionWaitsForNextMessage(t *testing.T) {
	g, _ := newCountingGroup(t, false)
	follower := g.nodes[2]
	before := follower.counters.Iterations.Load()
	g.propose("one", "two", "three")

	if got := follower.counters.Iterations.Load() - before; got != 3 {
		t.Errorf("follower ran %d iterations for 3 appends, want 3", got)
	}
	if b := follower.publishedStatus.StoredBounds(); !b.Current || b.HighWatermark != 2 {
		t.Errorf("StoredBounds() = %+v, want a current high watermark of 2", b)
	}
}
