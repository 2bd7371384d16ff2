package actors

import (
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	preVote     = raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE
	preVoteResp = raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE
	voteType    = raftv1.MessageType_MESSAGE_TYPE_VOTE
	voteResp    = raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE
)

// follower is a rig whose replica waits for others to campaign.
func follower(t *testing.T, b *Backlog) *rig {
	t.Helper()
	r := newRigWith(t, nil, func(c *ReplicaConfig) { c.Campaign, c.Backlog = false, b })
	r.run()
	return r
}

func asks(typ raftv1.MessageType, from, term uint64) *raftv1.Envelope {
	return &raftv1.Envelope{Type: typ, FromReplica: from, Term: term, Index: 9, LogTerm: term - 1}
}

func count(out []sent, typ raftv1.MessageType) (n int) {
	for _, s := range out {
		if s.env.Type == typ {
			n++
		}
	}
	return n
}

// letGo gives the LogWriter what the stalled disk has held back.
func (r *rig) letGo() []sent {
	r.stalled = false
	for _, m := range r.held {
		r.system.Root.Send(r.writer, m)
	}
	r.held = nil
	return r.run()
}

func TestWhatHasNothingToStoreIsAnsweredThoughTheLogIsBusy(t *testing.T) {
	r := follower(t, nil)
	r.stalled = true
	r.tell(inbound(2, asks(preVote, 2, 7)))
	if out := r.run(); count(out, preVoteResp) != 1 || len(r.held) != 0 {
		t.Fatalf("%v, and %d writes", out, len(r.held))
	}
}

func TestAnAnswerWaitsForWhatItsOwnGroupHasBeforeIt(t *testing.T) {
	r := follower(t, nil)
	r.stalled = true
	r.tell(inbound(2, asks(voteType, 2, 7)))
	first := r.run()
	r.tell(inbound(2, asks(voteType, 2, 7))) // the vote is in memory, and could be given again at once
	r.tell(inbound(3, asks(voteType, 3, 7)))
	if out := slices.Concat(first, r.run()); count(out, voteResp) != 0 || len(r.held) != 1 {
		t.Fatalf("before the vote is durable: %v, and %d writes", out, len(r.held))
	}
	if out := r.letGo(); count(out, voteResp) != 3 {
		t.Fatalf("when it is durable: %v", out)
	}
	r.stalled = true
	r.tell(inbound(2, asks(voteType, 2, 7)))
	if out := r.run(); count(out, voteResp) != 1 {
		t.Fatalf("once more: %v", out)
	}
}

func pass(b *Backlog, ticks int) {
	for range ticks {
		b.Tick()
	}
}

func TestNobodyCampaignsWhileTheLogIsBehind(t *testing.T) {
	b := new(Backlog)
	r := follower(t, b)
	since := b.given()
	b.begun(since)
	pass(b, ElectionTicksDefault+1)
	r.tell(&Campaign{})
	for range 3 * ElectionTicksDefault {
		r.ticks.add()
		r.tell(tick{})
		if out := r.run(); count(out, preVote) != 0 {
			t.Fatalf("%v", out)
		}
	}
	r.tell(inbound(2, &raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW, Term: 1}))
	if out := r.run(); count(out, voteType) != 0 {
		t.Fatalf("asked to take over: %v", out)
	}
	b.finished(1)
	r.ticks.add()
	r.tell(tick{})
	if out := r.run(); count(out, preVote) != 2 {
		t.Fatalf("when the log has caught up: %v", out)
	}
}

func TestTheBacklogIsAsOldAsTheOldestWriteThatIsLeft(t *testing.T) {
	b := new(Backlog)
	pass(b, 5)
	if b.Log() != 0 {
		t.Fatalf("%d without a write", b.Log())
	}
	b.given()
	pass(b, 3)
	second := b.given()
	pass(b, 2)
	if b.Log() != 5 {
		t.Errorf("%d, the first write is 5 ticks old", b.Log())
	}
	b.finished(1)
	b.begun(second)
	if b.Log() != 2 {
		t.Errorf("%d, the second write is 2 ticks old", b.Log())
	}
	b.finished(1)
	if b.Log() != 0 {
		t.Errorf("%d, and none is left", b.Log())
	}
}

// commitsKV remembers which keys were committed together.
type commitsKV struct {
	store.KV
	commits [][]string
}

func (k *commitsKV) Commit(b *store.Batch, sync bool) error {
	var keys []string
	for _, op := range b.Ops() {
		keys = append(keys, string(op.Key))
	}
	k.commits = append(k.commits, keys)
	return k.KV.Commit(b, sync)
}

func TestTheLogTakesAllThatWaits(t *testing.T) {
	kv := &commitsKV{}
	r := newRig(t, func(k store.KV) store.KV { kv.KV = k; return kv })
	r.disp.run()
	kv.commits = nil
	const many = 5000
	for range many {
		r.system.Root.Send(r.writer, write("k", true, nil, nil))
	}
	r.run()
	if len(kv.commits) != 1 || len(kv.commits[0]) != many {
		t.Fatalf("%d commits", len(kv.commits))
	}
}

func TestVotesGoBeforeTheRecordsOfOtherGroups(t *testing.T) {
	kv := &commitsKV{}
	r := newRig(t, func(k store.KV) store.KV { kv.KV = k; return kv })
	r.disp.run()
	kv.commits = nil
	one, two := actor.NewPID("here", "one"), actor.NewPID("here", "two")
	large := func(key string, of *actor.PID) *Write {
		w := write(key, true, of, nil)
		w.Batch.Set([]byte(key), make([]byte, commitBytesMax))
		return w
	}
	vote := func(key string, of *actor.PID) *Write {
		w := write(key, true, of, nil)
		w.vote = true
		return w
	}
	for _, w := range []*Write{large("a", one), large("b", one), vote("vote of one", one), vote("vote of two", two), large("c", two), vote("later vote of two", two)} {
		r.system.Root.Send(r.writer, w)
	}
	r.run()
	order := slices.Compact(slices.Concat(kv.commits...))
	if want := []string{"vote of two", "a", "b", "vote of one", "c", "later vote of two"}; !slices.Equal(order, want) {
		t.Errorf("%q", order)
	}
}
