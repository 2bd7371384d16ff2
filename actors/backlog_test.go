package actors

import (
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	preVoteMsgType     = raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE
	preVoteRespMsgType = raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE
	voteMsgType        = raftv1.MessageType_MESSAGE_TYPE_VOTE
	voteRespMsgType    = raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE
)

// newFollowerFixture returns a fixture whose replica does not campaign at startup.
func newFollowerFixture(t *testing.T, b *Backlog) *fixture {
	t.Helper()
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) {
		c.Campaign = false
		c.Backlog = b
	})
	r.runUntilIdle()
	return r
}

func voteRequest(typ raftv1.MessageType, from, term uint64) *raftv1.Envelope {
	return &raftv1.Envelope{Type: typ, FromReplica: from, Term: term, Index: 9, LogTerm: term - 1}
}

func countMessagesOfType(out []sentMessage, typ raftv1.MessageType) (n int) {
	for _, s := range out {
		if s.env.Type == typ {
			n++
		}
	}
	return n
}

// endDiskStall ends the disk stall and passes the held writes to the LogWriter.
func (r *fixture) endDiskStall() []sentMessage {
	r.diskStalled = false
	for _, m := range r.heldWrites {
		r.system.Root.Send(r.logWriterPID, m)
	}
	r.heldWrites = nil
	return r.runUntilIdle()
}

func TestPreVoteResponseSkipsWriteQueue(t *testing.T) {
	r := newFollowerFixture(t, nil)
	r.diskStalled = true
	r.queueForReplica(newInboundMessages(2, voteRequest(preVoteMsgType, 2, 7)))
	if out := r.runUntilIdle(); countMessagesOfType(out, preVoteRespMsgType) != 1 || len(r.heldWrites) != 0 {
		t.Fatalf("pre-vote with a stalled disk caused messages %v and %d writes, want 1 response and 0 writes",
			out, len(r.heldWrites))
	}
}

func TestResponseWaitsForEarlierSyncedWrite(t *testing.T) {
	r := newFollowerFixture(t, nil)
	r.diskStalled = true
	r.queueForReplica(newInboundMessages(2, voteRequest(voteMsgType, 2, 7)))
	first := r.runUntilIdle()

	// Node 2 repeats its vote request and node 3 sends one too. Neither may get a response until
	// the vote for node 2 is durable.
	r.queueForReplica(newInboundMessages(2, voteRequest(voteMsgType, 2, 7)))
	r.queueForReplica(newInboundMessages(3, voteRequest(voteMsgType, 3, 7)))

	if out := slices.Concat(first, r.runUntilIdle()); countMessagesOfType(out, voteRespMsgType) != 0 ||
		len(r.heldWrites) != 1 {
		t.Fatalf("before the vote was fsynced: sent %v with %d writes pending, want no vote response and 1 write",
			out, len(r.heldWrites))
	}

	if out := r.endDiskStall(); countMessagesOfType(out, voteRespMsgType) != 3 {
		t.Fatalf("after the vote was fsynced: sent %v, want 3 vote responses", out)
	}

	r.diskStalled = true
	r.queueForReplica(newInboundMessages(2, voteRequest(voteMsgType, 2, 7)))
	if out := r.runUntilIdle(); countMessagesOfType(out, voteRespMsgType) != 1 {
		t.Fatalf("repeated request for an fsynced vote: sent %v, want 1 vote response", out)
	}
}

func tickOverloadMonitor(b *Backlog, ticks int) {
	for range ticks {
		b.Tick()
	}
}

func TestCampaignSuppressedByLogBacklog(t *testing.T) {
	b := new(Backlog)
	r := newFollowerFixture(t, b)
	since := b.recordWriteQueued()
	b.recordWriteStarted(since)
	tickOverloadMonitor(b, ElectionTicksDefault+1)
	r.queueForReplica(&StartCampaign{})

	for range 3 * ElectionTicksDefault {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		if out := r.runUntilIdle(); countMessagesOfType(out, preVoteMsgType) != 0 {
			t.Fatalf("follower with a write backlog sent %v, want no pre-votes", out)
		}
	}

	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW,
		Term: 1,
	}))
	if out := r.runUntilIdle(); countMessagesOfType(out, voteMsgType) != 0 {
		t.Fatalf("follower with a write backlog sent %v after TimeoutNow, want no vote requests", out)
	}

	b.recordWritesFinished(1)
	r.ticks.addTick()
	r.queueForReplica(ticksPending{})
	if out := r.runUntilIdle(); countMessagesOfType(out, preVoteMsgType) != 2 {
		t.Fatalf("follower sent %v after its write backlog cleared, want 2 pre-votes", out)
	}
}

func TestLogWriteWaitTracksOldestWrite(t *testing.T) {
	b := new(Backlog)
	tickOverloadMonitor(b, 5)
	if b.Log() != 0 {
		t.Fatalf("Backlog.Log() without writes = %d, want 0", b.Log())
	}

	b.recordWriteQueued()
	tickOverloadMonitor(b, 3)
	second := b.recordWriteQueued()
	tickOverloadMonitor(b, 2)
	if b.Log() != 5 {
		t.Errorf("Backlog.Log() = %d, want 5 ticks (age of the first write)", b.Log())
	}

	b.recordWritesFinished(1)
	b.recordWriteStarted(second)
	if b.Log() != 2 {
		t.Errorf("Backlog.Log() = %d, want 2 ticks (age of the second write)", b.Log())
	}

	b.recordWritesFinished(1)
	if b.Log() != 0 {
		t.Errorf("Backlog.Log() after all writes finished = %d, want 0", b.Log())
	}
}

// commitRecordingKV records the keys of each commit.
type commitRecordingKV struct {
	store.KV
	keysPerCommit [][]string
}

func (k *commitRecordingKV) Commit(b *store.Batch, sync bool) error {
	var keys []string
	for _, op := range b.Ops() {
		keys = append(keys, string(op.Key))
	}
	k.keysPerCommit = append(k.keysPerCommit, keys)
	return k.KV.Commit(b, sync)
}

func TestLogWriterBatchesAllQueuedWrites(t *testing.T) {
	kv := &commitRecordingKV{}
	r := newFixture(t, func(k store.KV) store.KV {
		kv.KV = k
		return kv
	})
	r.dispatcher.runUntilIdle()
	kv.keysPerCommit = nil
	const many = 5000
	for range many {
		r.system.Root.Send(r.logWriterPID, newTestWrite("k", true, nil, nil))
	}

	r.runUntilIdle()
	if len(kv.keysPerCommit) != 1 || len(kv.keysPerCommit[0]) != many {
		t.Fatalf("LogWriter made %d commits, want 1 with all %d writes", len(kv.keysPerCommit), many)
	}
}

func TestLogWriterCommitsVotesFirst(t *testing.T) {
	kv := &commitRecordingKV{}
	r := newFixture(t, func(k store.KV) store.KV {
		kv.KV = k
		return kv
	})
	r.dispatcher.runUntilIdle()
	kv.keysPerCommit = nil

	one := actor.NewPID("here", "one")
	two := actor.NewPID("here", "two")
	large := func(key string, of *actor.PID) *WriteRequest {
		w := newTestWrite(key, true, of, nil)
		w.Batch.Set([]byte(key), make([]byte, commitBytesMaxDefault))
		return w
	}

	vote := func(key string, of *actor.PID) *WriteRequest {
		w := newTestWrite(key, true, of, nil)
		w.hardStateOnly = true
		return w
	}

	for _, w := range []*WriteRequest{
		large("a", one), large("b", one), vote("vote of one", one), vote("vote of two", two), large("c", two),
		vote("later vote of two", two),
	} {
		r.system.Root.Send(r.logWriterPID, w)
	}

	r.runUntilIdle()
	order := slices.Compact(slices.Concat(kv.keysPerCommit...))
	if want := []string{"vote of two", "a", "b", "vote of one", "c", "later vote of two"}; !slices.Equal(order, want) {
		t.Errorf("commit order = %q, want %q", order, want)
	}
}
