package actors

import (
	"bytes"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Raft counts as uncommitted what is applied and not stored yet. A leader whose disk stalls then, with all that was appended
// synced, may have no room for another append, whose fsync would be missed: found by the simulator, seed 6000000081.
func TestADiskThatTakesNothingOfWhatWasAppliedHasStalled(t *testing.T) {
	r := newRig(t, nil)
	r.elect()
	r.holdApplies = true
	ms, ends := proposals(t, "a")
	r.tell(ms...)
	r.tell(ack(only(t, r.run(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.run()
	if ends[0].Err != nil || r.status().Stalled {
		t.Fatalf("the append ends with %v; %+v", ends[0].Err, r.status())
	}
	for range ElectionTicksDefault {
		r.ticks.add()
		r.tell(tick{})
		r.run()
	}
	if !r.status().Stalled {
		t.Fatalf("%+v after an election timeout in which the disk took nothing", r.status())
	}
}

func TestADiskThatWritesForOthersHasNotStalledHoweverLongAWriteWaits(t *testing.T) {
	log := new(Backlog)
	r := newRigWith(t, nil, func(cfg *ReplicaConfig) { cfg.Backlog = log })
	r.elect()
	r.stalled = true // for this replica: its writes go nowhere
	ms, _ := proposals(t, "a")
	r.tell(ms...)
	r.run()
	log.given()
	beats := func(ticks int, others bool) (n int) {
		for range ticks {
			if log.Tick(); others {
				log.finished(0)
			}
			n += count(r.live(1), raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT)
		}
		return n
	}
	const both = 2 * 5 * ElectionTicksDefault // followers
	if n := beats(5*ElectionTicksDefault, true); n != both || r.status().Stalled || r.counters.StallHandovers.Load() != 0 {
		t.Fatalf("%d heartbeats in %d ticks, %d handovers, stalled: %v", n, both/2, r.counters.StallHandovers.Load(), r.status().Stalled)
	}
	progress := uint64(0)
	log.Progress = func() uint64 { progress++; return progress }
	if n := beats(5*ElectionTicksDefault, false); n != both {
		t.Fatalf("%d heartbeats while commits wait for a disk that gets on with something else, want %d", n, both)
	}
	log.Progress = nil
	if beats(ElectionTicksDefault+1, false); !r.status().Stalled || r.counters.StallHandovers.Load() != 1 {
		t.Fatalf("nothing was written for an election timeout: %d handovers, stalled: %v", r.counters.StallHandovers.Load(), r.status().Stalled)
	}
}

func TestAFollowerAnswersNewsOfACommitOnlyIfItsLeaderMayNeedThat(t *testing.T) {
	r := recordsRig(t, func(*ReplicaConfig) {})
	r.disp.run()
	entries := []*raftv1.LogEntry{{Term: 5, Index: 2}, {Term: 5, Index: 3}}
	for _, step := range []struct {
		what    string
		sent    *raftv1.Envelope
		answers int
	}{
		{"two entries", &raftv1.Envelope{Term: 5, Index: 1, LogTerm: 1, Commit: 1, Entries: entries}, 1},
		{"the first is committed", &raftv1.Envelope{Term: 5, Index: 3, LogTerm: 5, Commit: 2}, 0},
		{"the leader has not heard, and asks again", &raftv1.Envelope{Term: 5, Index: 3, LogTerm: 5, Commit: 2}, 1},
		{"the leader of another term has news", &raftv1.Envelope{Term: 6, Index: 3, LogTerm: 5, Commit: 3}, 1},
	} {
		step.sent.Type = raftv1.MessageType_MESSAGE_TYPE_APPEND
		r.tell(inbound(2, step.sent))
		if out := r.run(); len(out) != step.answers {
			t.Errorf("%s: answered %v", step.what, out)
		}
	}
}

// coldKV notes, of values that end with a text, whether they were cold.
type coldKV struct {
	store.KV
	text string
	cold []bool
}

func (k *coldKV) Commit(b *store.Batch, sync bool) error {
	for _, op := range b.Ops() {
		if bytes.HasSuffix(op.Value, []byte(k.text)) {
			k.cold = append(k.cold, op.Cold)
		}
	}
	return k.KV.Commit(b, sync)
}

func TestOnlyAFollowersEntriesAreColdAndOnlyFromVersion7On(t *testing.T) {
	const payload = "payload"
	follow := func(r *rig) { r.tell(fromLeader(birth, &raftcore.Entry{Payloads: [][]byte{[]byte(payload)}})) }
	lead := func(r *rig) {
		r.elect()
		ms, _ := proposals(t, payload)
		r.tell(ms...)
	}
	for name, c := range map[string]struct {
		version raftcore.Version
		append  func(*rig)
		cold    bool
	}{
		"a follower":         {raftcore.Version7, follow, true},
		"a leader":           {raftcore.Version7, lead, false},
		"before the version": {raftcore.Version6, follow, false},
	} {
		kv, gate := &coldKV{text: payload}, NewGate(c.version, nil)
		r := newRigWith(t, func(mem store.KV) store.KV { kv.KV = mem; return kv }, func(cfg *ReplicaConfig) { cfg.Gate = gate })
		c.append(r)
		r.run()
		if len(kv.cold) != 1 || kv.cold[0] != c.cold || gate.Version() != c.version {
			t.Errorf("%s: cold: %v, and the store has version %d", name, kv.cold, gate.Version())
		}
	}
}
