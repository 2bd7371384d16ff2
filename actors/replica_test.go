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
		t.Fatalf("3 queued proposals produced %d entries, want 1", len(app.Entries))
	}

	e, err := raftcore.DecodeEntry(app.Entries[0].Data)
	if err != nil || len(e.Payloads) != 3 || string(e.Payloads[2]) != "c" {
		t.Fatalf(`DecodeEntry() = %+v, %v, want 3 payloads ending with "c"`, e, err)
	}

	for _, res := range results {
		if res.completed {
			t.Fatal("a proposal completed before a quorum stored it")
		}
	}

	r.queueForReplica(newAppendAck(app))
	r.runUntilIdle()
	for i, res := range results {
		if !res.completed || res.Err != nil || res.Outcome.Offset != raftcore.Offset(i) || res.FsyncedReplicas < 2 {
			t.Fatalf("proposal %d = %+v, want success at offset %[1]d with at least 2 fsynced replicas", i, res)
		}
	}
}

func TestFollowerAckWaitsForFsync(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle() // the replica opens and campaigns, and gets no response
	term := r.status().Term + 5
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    term,
		Index:   1,
		LogTerm: 1,
		Commit:  1,
		Entries: []*raftv1.LogEntry{{Term: term, Index: 2}},
	}))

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
		t.Fatalf("append response = %v after %d fsyncs, want index 2 accepted after 1",
			resp, r.counters.Syncs.Load()-syncs)
	}
}

func TestStepDownReturnsOutcomeUnknown(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, results := newProposals(t, "a", "b")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: r.status().Term + 1,
	}))
	r.runUntilIdle()

	for _, res := range results {
		if !res.completed || !errors.Is(res.Err, ErrOutcomeUnknown) {
			t.Fatalf("proposal in flight during a step-down = %+v, want ErrOutcomeUnknown", res)
		}
	}

	ms, results = newProposals(t, "c")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	var not *NotLeaderError
	if !errors.As(results[0].Err, &not) || not.Leader != 3 {
		t.Fatalf("proposal after a step-down = %v, want NotLeaderError with leader 3", results[0].Err)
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
		t.Fatalf("proposal without a leader = %v, want NotLeaderError with leader 0", results[0].Err)
	}
}

func TestInvalidMessagesChangeNothing(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	before := *r.status()
	for _, env := range []*raftv1.Envelope{
		{Type: raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED, Term: 9},
		{
			Type:    raftv1.MessageType_MESSAGE_TYPE_VOTE,
			Term:    ^uint64(0),
			Index:   9,
			LogTerm: 9,
			Context: []byte("CampaignTransfer"),
		},
		{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: 0, Commit: 1000},
		{
			Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
			Term:    before.Term,
			Index:   1,
			LogTerm: 1,
			Entries: []*raftv1.LogEntry{{Term: 1, Index: 7}},
		},
		{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, Term: before.Term + 1, ToReplica: 9},
	} {
		r.queueForReplica(newInboundMessages(3, env))
	}

	r.queueForReplica(newInboundMessages(99, &raftv1.Envelope{
		Type:   raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term:   before.Term + 1,
		Commit: 1000,
	}))

	if out := r.runUntilIdle(); len(out) != 0 {
		t.Fatalf("responses to invalid messages = %v, want none", out)
	}
	if after := *r.status(); !after.equal(&before) {
		t.Fatalf("invalid messages changed the status:\ngot  %+v\nwant %+v", after, before)
	}
	if len(r.panics) != 0 {
		t.Fatalf("invalid messages caused panics %v, want none", r.panics)
	}
}

func TestCommitBeyondLogMarksReplicaCorrupt(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:   raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term:   r.status().Term + 1,
		Commit: 1000,
	}))

	r.runUntilIdle()
	if len(r.panics) != 1 {
		t.Fatalf("a commit index beyond the log caused %d panics, want 1", len(r.panics))
	}

	// The replica is treated as corrupt: it never runs again and is replaced.
	err, _ := r.panics[0].(error)
	var damage *store.CorruptionError
	if !errors.As(err, &damage) || damage.Group != testGroupID || !errors.Is(err, ErrAckedEntriesLost) {
		t.Errorf("replica panicked with %v, want a CorruptionError for its group with ErrAckedEntriesLost", r.panics[0])
	}
}

func TestTwoVoterLogLossIsNotMarkedCorrupt(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	r.replicaActor.appliedState.ConfState.Voters = []uint64{1, 2}
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:   raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term:   r.status().Term + 1,
		Commit: 1000,
	}))

	r.runUntilIdle()
	if s := r.status(); s.Failure == "" || s.Damage != "" || len(r.panics) > 0 {
		t.Fatalf("after log loss with 2 voters, status = %+v, panics = %v, want a failure without corruption or panics",
			s, r.panics)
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
		t.Fatalf("supervisor received %v after a state machine panic, want 1 panic", r.panics)
	}

	for _, res := range results {
		if !res.completed || !errors.Is(res.Err, ErrOutcomeUnknown) {
			t.Fatalf("proposal in flight during a panic = %+v, want ErrOutcomeUnknown", res)
		}
	}
}

type readEndOffsetResult struct {
	completed     bool
	highWatermark raftcore.Offset
	err           error
}

func (b *readEndOffsetResult) OnEndOffset(_, high raftcore.Offset, _ uint64, err error) {
	b.completed = true
	b.highWatermark = high
	b.err = err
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
		t.Fatalf("ReadIndex heartbeat = %v, read completed = %v, want an 8-byte context and false",
			beat, reads[0].completed)
	}

	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
		Term:    beat.Term,
		Context: beat.Context,
	}))

	r.runUntilIdle()
	for _, b := range reads {
		if !b.completed || b.err != nil || b.highWatermark != 1 {
			t.Fatalf("ReadEndOffset = %+v, want high watermark 1", b)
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
		t.Fatalf("ReadEndOffset without a quorum = %+v, want an error", read)
	}
}

func TestWaitReadableWakesAfterCommit(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	done := make(chan error, 1)
	gone := make(chan error, 1)
	r.queueForReplica(&WaitReadableRequest{ID: 1, Offset: 0, Reply: done},
		&WaitReadableRequest{ID: 2, Offset: 0, Reply: gone}, &CancelWaitReadable{ID: 2})

	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	if len(done) != 0 {
		t.Fatal("waiter notified before the record was committed")
	}

	r.queueForReplica(newAppendAck(app))
	r.runUntilIdle()
	if len(done) != 1 || <-done != nil || len(gone) != 0 {
		t.Fatalf("after the commit, %d notifications are unread and %d went to the canceled waiter, "+
			"want only one nil for the active waiter", len(done), len(gone))
	}
}

func TestNodeExitStartsElectionImmediately(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	term := r.status().Term + 3
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: term,
	}))
	r.runUntilIdle()
	r.queueForReplica(&NodeExited{Node: 2})
	if out := r.runUntilIdle(); len(out) != 0 || r.status().Leader != 3 {
		t.Fatalf("after NodeExited(follower), sent %v with status %+v, want no messages and leader 3", out, r.status())
	}

	r.queueForReplica(&NodeExited{Node: 3})
	ask := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE, 2)
	if ask.Term != term+1 {
		t.Fatalf("pre-vote term after the leader exited = %d, want %d", ask.Term, term+1)
	}

	// The leader is alive after all, although NodeExited reported that its process had exited. Its
	// next heartbeat must end the campaign.
	r.queueForReplica(newInboundMessages(3, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: term,
	}))
	r.runUntilIdle()

	for range 5 {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		for _, s := range r.runUntilIdle() {
			if s.env.Type == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE {
				t.Fatal("follower sent a pre-vote after the leader's heartbeat, want the campaign canceled")
			}
		}
	}

	if s := r.status(); s.Leader != 3 || s.Term != term {
		t.Fatalf("status after the leader's heartbeat = %+v, want leader 3 in term %d", s, term)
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
					r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
						Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
						Term: s.env.Term,
					}))
				}
			}
		}
		return n
	}

	if n := beats(30); n != 30 {
		t.Fatalf("idle leader sent %d heartbeats in 30 ticks, want 30", n)
	}

	r.diskStalled = true
	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	if n := beats(30); n < 8 || n > 11 {
		t.Fatalf("leader with a stalled disk sent %d heartbeats in 30 ticks, want 8 to 11 (one election timeout)", n)
	}

	// Without heartbeats there are no responses, so CheckQuorum fails.
	if s := r.status(); s.Role == raftcore.Leader {
		t.Fatalf("status after a disk stall of 30 ticks = %+v, want the leader to have stepped down", s)
	}
}

func TestStalledLeaderSendsNoAppendsUntilDiskRecovers(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	tick := func() []sentMessage {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		return r.runUntilIdle()
	}

	// The stall is detected one tick after CheckQuorum has marked the followers inactive. The leader
	// then has no successor, so it starts no leadership transfer, which would queue proposals.
	heartbeat := requireOneMessage(t, tick(), raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, 2)
	r.diskStalled = true

	proposals, _ := newProposals(t, "a")
	r.queueForReplica(proposals...)
	r.runUntilIdle()
	for range ElectionTicksDefault {
		tick()
	}

	if s := r.status(); s.Role != raftcore.Leader || !s.Stalled {
		t.Fatalf("status after a write blocked for an election timeout = %+v, want a stalled leader", s)
	}

	proposals, results := newProposals(t, "b")
	r.queueForReplica(proposals...)
	if out := r.runUntilIdle(); len(out) > 0 || !errors.Is(results[0].Err, ErrDiskStalled) {
		t.Fatalf("proposal with a stalled disk = %v and sent %v, want ErrDiskStalled and nothing", results[0].Err, out)
	}

	// Raft sends an append when a lagging follower responds to a heartbeat. Like a heartbeat, the
	// append would reset the follower's election timeout.
	respond := func() []sentMessage {
		response := &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE, Term: heartbeat.Term}
		r.queueForReplica(newInboundMessages(2, response))
		return r.runUntilIdle()
	}

	if out := respond(); len(out) > 0 {
		t.Fatalf("leader with a stalled disk sent %v, want nothing", out)
	}

	r.diskStalled = false
	for _, w := range r.heldWrites {
		r.system.Root.Send(r.logWriterPID, w)
	}

	r.runUntilIdle()

	for range 5 {
		requireOneMessage(t, tick(), raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT, 2)
	}
	requireOneMessage(t, respond(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
}

// If an entry commits just as the leader steps down, its result must still report that a majority
// has fsynced it. The simulator found this case.
func TestStepDownCommitReportsMajorityFsynced(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, ends := newProposals(t, "a")
	r.queueForReplica(ms...)

	app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	r.queueForReplica(newAppendAck(app), newInboundMessages(3, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		Term: app.Term + 1,
	}))
	r.runUntilIdle()
	if s := r.status(); s.Role == raftcore.Leader || ends[0].Err != nil || ends[0].FsyncedReplicas != 2 {
		t.Fatalf("proposal committed during a step-down = %+v with role %v, want success, "+
			"2 fsynced replicas and a non-leader", ends[0].ProposeResult, s.Role)
	}
}
