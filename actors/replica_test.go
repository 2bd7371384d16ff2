package actors

import (
	"errors"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestProposalsAreMergedIntoOneEntry(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, results := newProposals(t, "a", "b", "c")
	r.queueForReplica(ms...)
	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	if len(app.Entries) != 1 {
		t.Fatalf("%d entries, want 1", len(app.Entries))
	}
	e, err := raftcore.DecodeEntry(app.Entries[0].Data)
	if err != nil || len(e.Payloads) != 3 || string(e.Payloads[2]) != "c" {
		t.Fatalf("entry %+v, %v", e, err)
	}
	for _, res := range results {
		if res.completed {
			t.Fatal("answered before a majority has it")
		}
	}
	r.queueForReplica(newAppendAck(app))
	r.runUntilIdle()
	for i, res := range results {
		if !res.completed || res.Err != nil || res.Outcome.Offset != raftcore.Offset(i) || res.FsyncedReplicas < 2 {
			t.Fatalf("result %d: %+v", i, res)
		}
	}
}

func TestFollowerAckWaitsForFsync(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle() // the replica opens and campaigns, and gets no response
	term := r.status().Term + 5
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Term: term, Index: 1, LogTerm: 1, Commit: 1,
		Entries: []*raftv1.LogEntry{{Term: term, Index: 2}}}))
	// Run only the replica. The response must come from the LogWriter, which has not run yet.
	r.sentMessages = nil
	f := r.dispatcher.queue[0]
	r.dispatcher.queue = r.dispatcher.queue[1:]
	f()
	if len(r.sentMessages) != 0 {
		t.Fatalf("sent %v before the log was synced", r.sentMessages)
	}
	syncs := r.counters.Syncs.Load()
	resp := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, 2)
	if resp.Index != 2 || resp.Reject || r.counters.Syncs.Load() != syncs+1 {
		t.Fatalf("answer %v after %d syncs", resp, r.counters.Syncs.Load()-syncs)
	}
}

func TestStepDownReturnsOutcomeUnknown(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, results := newProposals(t, "a", "b")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: r.status().Term + 1}))
	r.runUntilIdle()
	for _, res := range results {
		if !res.completed || !errors.Is(res.Err, ErrOutcomeUnknown) {
			t.Fatalf("%+v", res)
		}
	}
	ms, results = newProposals(t, "c")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	var not *NotLeaderError
	if !errors.As(results[0].Err, &not) || not.Leader != 3 {
		t.Fatalf("%v, want not leader with a hint to node 3", results[0].Err)
	}
}

func TestProposalWithoutLeaderIsRejected(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	ms, results := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	var not *NotLeaderError
	if !errors.As(results[0].Err, &not) || not.Leader != 0 {
		t.Fatalf("%v, want not leader without a hint", results[0].Err)
	}
}

func TestInvalidMessagesChangeNothing(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	before := *r.status()
	for _, env := range []*raftv1.Envelope{
		{Type: raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED, Term: 9},
		{Type: raftv1.MessageType_MESSAGE_TYPE_VOTE, Term: ^uint64(0), Index: 9, LogTerm: 9, Context: []byte("CampaignTransfer")},
		{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: 0, Commit: 1000},
		{Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Term: before.Term, Index: 1, LogTerm: 1, Entries: []*raftv1.LogEntry{{Term: 1, Index: 7}}},
		{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: before.Term + 1, ToReplica: 9},
	} {
		r.queueForReplica(newInboundMessages(3, env))
	}
	r.queueForReplica(newInboundMessages(99, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: before.Term + 1, Commit: 1000}))
	if out := r.runUntilIdle(); len(out) != 0 {
		t.Fatalf("answered %v", out)
	}
	if after := *r.status(); !after.equal(&before) {
		t.Fatalf("before %+v\nafter  %+v", before, after)
	}
	if len(r.panics) != 0 {
		t.Fatalf("panicked: %v", r.panics)
	}
}

func TestCommitBeyondLogMarksReplicaCorrupt(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: r.status().Term + 1, Commit: 1000}))
	r.runUntilIdle()
	if len(r.panics) != 1 {
		t.Fatalf("it ended %d times", len(r.panics))
	}
	// The replica is treated as corrupt: it never runs again and is replaced.
	err, _ := r.panics[0].(error)
	var damage *store.CorruptionError
	if !errors.As(err, &damage) || damage.Group != testGroupID || !errors.Is(err, ErrAckedEntriesLost) {
		t.Errorf("it ended with %v", r.panics[0])
	}
}

func TestTwoVoterLogLossIsNotMarkedCorrupt(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	r.replicaActor.appliedState.ConfState.Voters = []uint64{1, 2}
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: r.status().Term + 1, Commit: 1000}))
	r.runUntilIdle()
	if s := r.status(); s.Failure == "" || s.Damage != "" || len(r.panics) > 0 {
		t.Fatalf("%+v, %v", s, r.panics)
	}
}

func TestPanicStopsReplicaAndFailsRequests(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, results := newProposals(t, "a", "panic", "b")
	r.queueForReplica(ms...)
	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	r.queueForReplica(newAppendAck(app))
	r.runUntilIdle()
	if len(r.panics) != 1 {
		t.Fatalf("panics: %v", r.panics)
	}
	for _, res := range results {
		if !res.completed || !errors.Is(res.Err, ErrOutcomeUnknown) {
			t.Fatalf("%+v", res)
		}
	}
}

type readEndOffsetResult struct {
	completed     bool
	highWatermark raftcore.Offset
	err           error
}

func (b *readEndOffsetResult) OnEndOffset(_, high raftcore.Offset, _ uint64, err error) {
	b.completed, b.highWatermark, b.err = true, high, err
}

func TestConcurrentReadsShareOneReadIndex(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()
	reads := []*readEndOffsetResult{{}, {}}
	r.queueForReplica(&ReadEndOffset{reads[0]}, &ReadEndOffset{reads[1]})
	beat := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, 2)
	if len(beat.Context) != 8 || reads[0].completed {
		t.Fatalf("heartbeat %v, answered early: %v", beat, reads[0].completed)
	}
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE, Term: beat.Term, Context: beat.Context}))
	r.runUntilIdle()
	for _, b := range reads {
		if !b.completed || b.err != nil || b.highWatermark != 1 {
			t.Fatalf("%+v", b)
		}
	}
}

func TestLinearizableReadFailsWithoutQuorum(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	read := &readEndOffsetResult{}
	r.queueForReplica(&ReadEndOffset{read})
	r.runUntilIdle()
	for range 200 {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		r.runUntilIdle()
	}
	if !read.completed || read.err == nil {
		t.Fatalf("%+v", read)
	}
}

func TestWaitReadableWakesAfterCommit(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	done := make(chan error, 1)
	gone := make(chan error, 1)
	r.queueForReplica(&WaitReadableRequest{ID: 1, Offset: 0, Reply: done}, &WaitReadableRequest{ID: 2, Offset: 0, Reply: gone}, &CancelWaitReadable{ID: 2})
	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	if len(done) != 0 {
		t.Fatal("waiter notified before the record was committed")
	}
	r.queueForReplica(newAppendAck(app))
	r.runUntilIdle()
	if len(done) != 1 || <-done != nil || len(gone) != 0 {
		t.Fatalf("got %d notifications and %d for the canceled waiter, want 1 and 0", len(done), len(gone))
	}
}

func TestNodeExitStartsElectionImmediately(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	term := r.status().Term + 3
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: term}))
	r.runUntilIdle()
	r.queueForReplica(&NodeExited{Node: 2})
	if out := r.runUntilIdle(); len(out) != 0 || r.status().Leader != 3 {
		t.Fatalf("the end of a node that does not lead changed something: %v, %+v", out, r.status())
	}
	r.queueForReplica(&NodeExited{Node: 3})
	ask := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE, 2)
	if ask.Term != term+1 {
		t.Fatalf("asks for term %d, want %d", ask.Term, term+1)
	}
	// The leader is alive after all, although NodeExited reported that its process had exited. Its
	// next heartbeat must end the campaign.
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: term}))
	r.runUntilIdle()
	for range 5 {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		for _, s := range r.runUntilIdle() {
			if s.env.Type == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE {
				t.Fatal("campaigns against a leader that it follows")
			}
		}
	}
	if s := r.status(); s.Leader != 3 || s.Term != term {
		t.Fatalf("%+v", s)
	}
}

func TestDiskStallSuppressesLeaderMessages(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	// beats advances time and counts the heartbeats sent to node 2. Node 2 responds to them, so
	// that CheckQuorum passes.
	beats := func(ticks int) (n int) {
		for range ticks {
			r.ticks.addTick()
			r.queueForReplica(ticksPending{})
			for _, s := range r.runUntilIdle() {
				if s.to == 2 && s.env.Type == raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT {
					n++
					r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE, Term: s.env.Term}))
				}
			}
		}
		return n
	}
	if n := beats(30); n != 30 {
		t.Fatalf("%d heartbeats in 30 ticks without anything to sync", n)
	}
	r.diskStalled = true
	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	if n := beats(30); n < 8 || n > 11 {
		t.Fatalf("%d heartbeats in 30 ticks of a stalled disk, want those of one election timeout", n)
	}
	// The stalled leader must not send appends either. Like a heartbeat, an append would reset the
	// followers' election timeouts.
	ms, ends := newProposals(t, "b")
	r.queueForReplica(ms...)
	for _, s := range r.runUntilIdle() {
		if s.env.Type == raftv1.MessageType_MESSAGE_TYPE_APPEND {
			t.Fatalf("sends %v with a stalled disk", s.env)
		}
	}
	if s := r.status(); s.Role == raftcore.Leader && !errors.Is(ends[0].Err, ErrDiskStalled) {
		t.Fatalf("a proposal ends with %v", ends[0].Err)
	}
	r.diskStalled = false
	for _, w := range r.heldWrites {
		r.system.Root.Send(r.logWriterPID, w)
	}
	r.runUntilIdle()
	if s := r.status(); s.Role == raftcore.Leader {
		if n := beats(5); n != 5 {
			t.Fatalf("%d heartbeats in 5 ticks after the disk came back", n)
		}
	}
}

// If an entry commits just as the leader steps down, its result must still report that a majority
// has fsynced it. The simulator found this case.
func TestStepDownCommitReportsMajorityFsynced(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, ends := newProposals(t, "a")
	r.queueForReplica(ms...)
	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	r.queueForReplica(newAppendAck(app), newInboundMessages(3, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: app.Term + 1}))
	r.runUntilIdle()
	if s := r.status(); s.Role == raftcore.Leader || ends[0].Err != nil || ends[0].FsyncedReplicas != 2 {
		t.Fatalf("%+v as %v, want 2 replicas and no leader any more", ends[0].ProposeResult, s.Role)
	}
}
