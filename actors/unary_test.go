package actors

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

type raftRPCResult struct {
	t         testing.TB
	completed bool
	RaftRPCResponse
}

func (u *raftRPCResult) OnRPCResponse(a RaftRPCResponse) {
	if u.completed {
		u.t.Error("OnRPCResponse was called twice, want once")
	}
	u.completed = true
	u.RaftRPCResponse = a
}

func newRPCHeader(from uint64) *raftv1.Header {
	return &raftv1.Header{GroupId: uint64(testGroupID), FromReplica: from, ToReplica: 1, FromNode: from}
}

func (r *fixture) requestVote(from, term uint64) *raftRPCResult {
	res := &raftRPCResult{t: r.t}
	r.queueForReplica(&RaftRPC{From: raftcore.NodeID(from), Reply: res, Vote: &raftv1.RequestVoteRequest{
		Header: newRPCHeader(from), Term: term, CandidateId: from, LastLogIndex: 9, LastLogTerm: term - 1,
	}})
	return res
}

func TestVoteRPCResponseWaitsForFsync(t *testing.T) {
	synced := false
	r := newFixture(t, func(kv store.KV) store.KV { return syncObserverKV{kv, func() { synced = true }} })
	r.dispatcher.runUntilIdle()
	synced = false

	res := r.requestVote(2, 7)
	for len(r.dispatcher.queue) > 0 && !res.completed {
		f := r.dispatcher.queue[0]
		r.dispatcher.queue = r.dispatcher.queue[1:]
		f()
		if res.completed && !synced {
			t.Fatal("RequestVote returned before the vote was fsynced")
		}
	}

	if res.Err != nil || !res.Vote.GetVoteGranted() || res.Vote.GetTerm() != 7 {
		t.Fatalf("RequestVote(term 7) = %+v, want the vote granted in term 7", res.RaftRPCResponse)
	}

	again := r.requestVote(2, 7)
	other := r.requestVote(3, 7)
	r.runUntilIdle()
	if !again.Vote.GetVoteGranted() || other.Vote.GetVoteGranted() || other.Vote.GetTerm() != 7 {
		t.Fatalf("RequestVote = %+v for node 2 again and %+v for node 3, want granted, and rejected in term 7",
			again.Vote, other.Vote)
	}
}

// syncObserverKV calls onSync after each successful synced commit.
type syncObserverKV struct {
	store.KV
	onSync func()
}

func (k syncObserverKV) Commit(b *store.Batch, sync bool) error {
	err := k.KV.Commit(b, sync)
	if sync && err == nil {
		k.onSync()
	}
	return err
}

func TestAppendRPCsGetSeparateResponses(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	var results []*raftRPCResult
	for i := range uint64(3) {
		res := &raftRPCResult{t: t}
		results = append(results, res)
		prevTerm := uint64(7)
		if i == 0 {
			prevTerm = 1
		}

		r.queueForReplica(&RaftRPC{From: 2, Reply: res, Append: &raftv1.AppendEntriesRequest{
			Header:       newRPCHeader(2),
			Term:         7,
			LeaderId:     2,
			PrevLogIndex: 1 + i,
			PrevLogTerm:  prevTerm,
			Entries:      []*raftv1.LogEntry{{Term: 7}},
		}})
	}

	r.runUntilIdle()
	for i, res := range results {
		if res.Err != nil || !res.Append.GetSuccess() {
			t.Fatalf("AppendEntries %d = %+v, want success", i, res.RaftRPCResponse)
		}
	}

	if s := r.status(); s.Last != 4 || s.Leader != 2 {
		t.Fatalf("status after 3 AppendEntries = %+v, want last index 4 and leader 2", s)
	}
}

func TestMalformedRaftRPCIsRejected(t *testing.T) {
	r := newFixture(t, nil)
	r.dispatcher.runUntilIdle()
	before := *r.status()
	res := &raftRPCResult{t: t}
	r.queueForReplica(&RaftRPC{From: 2, Reply: res, Append: &raftv1.AppendEntriesRequest{
		Header: newRPCHeader(2), Term: 7, LeaderId: 3, PrevLogIndex: 1, PrevLogTerm: 1,
	}})
	r.runUntilIdle()
	var refusal *raftcore.RejectionError
	if !errors.As(res.Err, &refusal) || refusal.Reason != raftcore.ReasonSenderIDMismatch {
		t.Fatalf("AppendEntries(wrong leader ID) = %+v, want ReasonSenderIDMismatch", res.RaftRPCResponse)
	}
	if after := *r.status(); !after.equal(&before) {
		t.Fatalf("a rejected RPC changed the status:\ngot  %+v\nwant %+v", after, before)
	}
}

func TestBurstOfTicksDoesNotDeposeLeader(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	term := r.status().Term
	for range 1000 {
		r.ticks.addTick()
	}

	r.queueForReplica(ticksPending{})
	r.runUntilIdle()
	if s := r.status(); s.Role != raftcore.Leader || s.Term != term {
		t.Fatalf("status after a burst of 1000 ticks = %+v, want leader in term %d", s, term)
	}
}

func TestPanicFailsQueuedRequests(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, held := newProposals(t, "in the log")
	r.queueForReplica(ms...)
	r.runUntilIdle()

	ms, queued := newProposals(t, "queued behind the panic")
	foreign := &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(2)), To: new(uint64(1))}
	r.queueForReplica(&WriteCompleted{ActorIncarnation: 1, Responses: []*raftpb.Message{foreign}}, ms[0])
	r.runUntilIdle()

	ms, later := newProposals(t, "sent afterwards")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	if len(r.panics) != 1 {
		t.Fatalf("panics after an invalid WriteCompleted = %v, want 1", r.panics)
	}
	if !held[0].completed || !errors.Is(held[0].Err, ErrOutcomeUnknown) {
		t.Fatalf("proposal appended before the panic = %+v, want ErrOutcomeUnknown", held[0])
	}
	if !queued[0].completed || !errors.Is(queued[0].Err, ErrStopped) {
		t.Fatalf("proposal queued behind the panic = %+v, want ErrStopped", queued[0])
	}

	// A request sent after the actor has stopped gets no result in this test. In production, the
	// router fails such requests.
	if later[0].completed {
		t.Fatalf("proposal sent after the actor stopped = %+v, want no result", later[0])
	}
}
