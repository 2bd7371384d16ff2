package actors

import (
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	missedEntries     = 200
	missedEntryBytes  = 1000
	testCatchUpWindow = 32 << 10
)

// slowStore counts the values that a replica scans, and can hold back its background reads.
type slowStore struct {
	Log
	scannedValues int
	isHolding     bool
	heldJobs      []func()
}

type scanCountingView struct {
	store.View
	values *int
}

func (s *slowStore) View() (store.View, error) {
	v, err := s.Log.View()
	return scanCountingView{v, &s.scannedValues}, err
}

func (v scanCountingView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	return v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		*v.values++
		return f(key, value)
	})
}

func (s *slowStore) runOrHold(job func()) {
	if s.isHolding {
		s.heldJobs = append(s.heldJobs, job)
		return
	}
	job()
}

func (s *slowStore) resume() {
	s.isHolding = false
	for _, job := range s.heldJobs {
		job()
	}
	s.heldJobs = nil
}

// newGroupWithReturningFollower returns a Raft group whose node 3 has missed many entries.
func newGroupWithReturningFollower(t *testing.T) (g *testRaftGroup, leader *testNode) {
	g = newTestRaftGroup(t, LogRetention{})
	leader = g.nodes[1]
	leader.catchUpBudget.WindowBytes = testCatchUpWindow
	leader.catchUpBudget.windows = nil

	g.isolatedNodes[3] = true
	g.propose(makePayloads("missed", missedEntries, missedEntryBytes)...)
	g.isolatedNodes[3] = false
	leader.slowStore.scannedValues = 0
	return g, leader
}

func (g *testRaftGroup) awaitSameAppliedIndex(id raftcore.NodeID) {
	g.t.Helper()
	g.tickUntil("the follower has applied the leader's entries", func() bool {
		leader, follower := g.nodes[1].status(), g.nodes[id].status()
		return follower.Applied == leader.Applied && follower.Hash == leader.Hash
	})
}

func (m *testNode) wantEmptyCatchUpBudget() {
	m.group.t.Helper()
	for id, w := range m.catchUpBudget.windows { // the order does not matter
		if w.usedBytes != 0 || len(w.waiting) != 0 {
			m.group.t.Errorf("window %+v has %d bytes and %d waiters, want none", id, w.usedBytes, len(w.waiting))
		}
	}
}

func TestCatchUpDoesNotBlockLeader(t *testing.T) {
	g, leader := newGroupWithReturningFollower(t)
	leader.slowStore.isHolding = true
	g.tick(3 * ElectionTicksDefault)
	if s := &leader.slowStore; s.scannedValues != 0 || len(s.heldJobs) != 1 {
		t.Fatalf("the leader read %d entries and started %d loads, want 0 and 1", s.scannedValues, len(s.heldJobs))
	}

	g.propose("meanwhile")
	leader.slowStore.scannedValues = 0
	leader.slowStore.resume()
	g.awaitSameAppliedIndex(3)

	if got := leader.slowStore.scannedValues; got != missedEntries+1 {
		t.Errorf("the leader read %d entries, want each of %d once", got, missedEntries+1)
	}
	leader.wantEmptyCatchUpBudget()
}

func TestCatchUpWaitsForAcknowledgments(t *testing.T) {
	g, leader := newGroupWithReturningFollower(t)
	leader.dropsIncoming = func(e *raftv1.Envelope) bool {
		return leader.slowStore.scannedValues > 0 && e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE
	}

	g.tick(3 * ElectionTicksDefault)
	if got := leader.slowStore.scannedValues * missedEntryBytes; got < testCatchUpWindow/2 || got > testCatchUpWindow {
		t.Errorf("the leader read %d unacknowledged bytes, want most of a window of %d", got, testCatchUpWindow)
	}

	// A silent follower must not keep the window from other Raft groups.
	g.isolatedNodes[3] = true
	g.tick(2 * ElectionTicksDefault)
	leader.wantEmptyCatchUpBudget()

	g.isolatedNodes[3] = false
	leader.dropsIncoming = nil
	g.wantCaughtUp(3)
}

// A follower with a full disk drops entries, but responds to everything else.
func TestCatchUpBacksOffAfterLosses(t *testing.T) {
	g, leader := newGroupWithReturningFollower(t)
	appends := 0
	g.nodes[3].dropsIncoming = func(e *raftv1.Envelope) bool {
		appends += min(1, len(e.GetEntries()))
		return len(e.GetEntries()) > 0
	}

	const ticks = 30
	g.tick(ticks)
	if appends == 0 || appends > loadsPerWindow+ticks {
		t.Errorf("the leader sent %d appends in %d ticks, want one window and then one per tick", appends, ticks)
	}

	g.nodes[3].dropsIncoming = nil
	g.wantCaughtUp(3)
	leader.wantEmptyCatchUpBudget()
}

func TestCatchUpForQuorumSkipsFullWindow(t *testing.T) {
	g, leader := newGroupWithReturningFollower(t)
	leader.catchUpBudget.reserve(new(catchUpReservation), catchUpWindowID{node: 3}, testCatchUpWindow, func() {})
	g.tick(ElectionTicksDefault)
	if got := leader.slowStore.scannedValues; got != 0 {
		t.Fatalf("the leader read %d entries although the window is full, want 0", got)
	}

	g.isolatedNodes[2] = true
	g.awaitSameAppliedIndex(3)
}

func TestApplyLoadsBacklogInBackground(t *testing.T) {
	g, _ := newGroupWithReturningFollower(t)
	follower := g.nodes[3]
	follower.slowStore.isHolding = true
	follower.slowStore.scannedValues = 0
	g.tick(ElectionTicksDefault)

	// Before a campaign, Raft would search the whole backlog for a membership change.
	g.isolatedNodes[3] = true
	g.tick(3 * ElectionTicksDefault)
	if s := follower.status(); s.Commit < s.Applied+missedEntries || follower.slowStore.scannedValues != 0 {
		t.Fatalf("the follower has committed %d, applied %d and read %d entries, want a backlog and no read",
			s.Commit, s.Applied, follower.slowStore.scannedValues)
	}

	follower.slowStore.resume()
	g.awaitSameAppliedIndex(3)
	g.tickUntil("node 3 campaigns", func() bool { return follower.status().Role == raftcore.PreCandidate })
	follower.wantEmptyCatchUpBudget()
}

func TestCatchUpBudgetGrantsInTurn(t *testing.T) {
	b := &CatchUpBudget{WindowBytes: 100}
	var granted []string
	reserve := func(name string, node raftcore.NodeID, bytes int) *catchUpReservation {
		r := new(catchUpReservation)
		b.reserve(r, catchUpWindowID{node: node}, bytes, func() { granted = append(granted, name) })
		return r
	}
	want := func(names ...string) {
		t.Helper()
		if !slices.Equal(granted, names) {
			t.Fatalf("granted %q, want %q", granted, names)
		}
		granted = nil
	}

	first := reserve("first", 2, 60)
	oversized := reserve("oversized", 2, 500)
	canceled := reserve("canceled", 2, 10)
	reserve("last", 2, 10)
	reserve("other peer", 3, 100)
	want("first", "other peer")

	canceled.release()
	first.release()
	first.resize(1000)
	want("oversized")

	oversized.resize(90)
	want("last")
}
