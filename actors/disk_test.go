package actors

import (
	"bytes"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A blocked state machine write must count as a disk stall. Watching only log writes is not enough:
// Raft may reject new appends while the state machine write is blocked, and then no log write is
// pending (simulator seed 6000000081).
func TestDiskStallIncludesStateMachineWrites(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	r.holdStateMachineWrites = true
	ms, ends := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)))
	r.runUntilIdle()
	if !ends[0].completed || ends[0].Err != nil || r.status().Stalled {
		t.Fatalf("append = %+v with status %+v, want it completed with no error and no stall yet", ends[0], r.status())
	}

	for range ElectionTicksDefault {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		r.runUntilIdle()
	}

	if !r.status().Stalled {
		t.Fatalf("status after a state machine write blocked for an election timeout = %+v, want Stalled", r.status())
	}
}

func TestDiskNotStalledWhileMakingProgress(t *testing.T) {
	log := new(Backlog)
	r := newFixtureWith(t, nil, func(cfg *ReplicaConfig) { cfg.Backlog = log })
	r.electAsLeader()
	r.diskStalled = true // block this replica's writes, but not those of other replicas

	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	log.recordWriteQueued()

	beats := func(ticks int, others bool) (n int) {
		for range ticks {
			log.Tick()
			if others {
				log.recordWritesFinished(0)
			}
			n += countMessagesOfType(r.tickAndCollectMessages(1), raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT)
		}
		return n
	}

	// The leader should send one heartbeat per tick to each of its two followers, for five election
	// timeouts.
	const both = 2 * 5 * ElectionTicksDefault
	if n := beats(5*ElectionTicksDefault, true); n != both || r.status().Stalled ||
		r.counters.StallHandovers.Load() != 0 {
		t.Fatalf("while other writes complete: %d heartbeats in %d ticks, %d leader transfers, stalled %v, "+
			"want 2 per tick, 0, false", n, both/2, r.counters.StallHandovers.Load(), r.status().Stalled)
	}

	progress := uint64(0)
	log.Progress = func() uint64 {
		progress++
		return progress
	}
	if n := beats(5*ElectionTicksDefault, false); n != both {
		t.Fatalf("leader sent %d heartbeats while the disk made progress on other work, want %d", n, both)
	}

	log.Progress = nil
	beats(ElectionTicksDefault+1, false)
	if !r.status().Stalled || r.counters.StallHandovers.Load() != 1 {
		t.Fatalf("after an election timeout without disk progress: %d leader transfers, stalled %v, want 1, true",
			r.counters.StallHandovers.Load(), r.status().Stalled)
	}
}

func TestFollowerSkipsRedundantCommitAck(t *testing.T) {
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.dispatcher.runUntilIdle()
	entries := []*raftv1.LogEntry{{Term: 5, Index: 2}, {Term: 5, Index: 3}}
	for _, step := range []struct {
		what    string
		sent    *raftv1.Envelope
		answers int
	}{
		{"two entries", &raftv1.Envelope{Term: 5, Index: 1, LogTerm: 1, Commit: 1, Entries: entries}, 1},
		{"the first is committed", &raftv1.Envelope{Term: 5, Index: 3, LogTerm: 5, Commit: 2}, 0},
		{"the leader retries after a lost response", &raftv1.Envelope{Term: 5, Index: 3, LogTerm: 5, Commit: 2}, 1},
		{"the leader of another term has news", &raftv1.Envelope{Term: 6, Index: 3, LogTerm: 5, Commit: 3}, 1},
	} {
		step.sent.Type = raftv1.MessageType_MESSAGE_TYPE_APPEND
		r.queueForReplica(newInboundMessages(2, step.sent))
		if out := r.runUntilIdle(); len(out) != step.answers {
			t.Errorf("%s: follower sent %v, want %d responses", step.what, out, step.answers)
		}
	}
}

// coldFlagRecordingKV records whether each written value that ends with valueSuffix was marked as
// rarely read (cold).
type coldFlagRecordingKV struct {
	store.KV
	valueSuffix string
	coldFlags   []bool
}

func (k *coldFlagRecordingKV) Commit(b *store.Batch, sync bool) error {
	for _, op := range b.Ops() {
		if bytes.HasSuffix(op.Value, []byte(k.valueSuffix)) {
			k.coldFlags = append(k.coldFlags, op.Cold)
		}
	}
	return k.KV.Commit(b, sync)
}

func TestFollowerMarksEntriesAsRarelyRead(t *testing.T) {
	const payload = "payload"
	follow := func(r *fixture) {
		r.queueForReplica(appendFromLeader(initialPosition, &raftcore.Entry{Payloads: [][]byte{[]byte(payload)}}))
	}
	followLarge := func(r *fixture) {
		large := append(make([]byte, raftcore.OrdinaryEntryBytesMax), payload...)
		r.queueForReplica(appendFromLeader(initialPosition, &raftcore.Entry{Payloads: [][]byte{large}}))
	}
	catchUp := func(r *fixture) {
		half := &raftcore.Entry{Payloads: [][]byte{make([]byte, raftcore.OrdinaryEntryBytesMax/2)}}
		last := &raftcore.Entry{Payloads: [][]byte{[]byte(payload)}}
		r.queueForReplica(appendFromLeader(initialPosition, half, half, last))
	}
	lead := func(r *fixture) {
		r.electAsLeader()
		ms, _ := newProposals(t, payload)
		r.queueForReplica(ms...)
	}

	for name, c := range map[string]struct {
		append func(*fixture)
		cold   bool
	}{
		"a follower":       {follow, true},
		"a large entry":    {followLarge, false},
		"ordinary entries": {catchUp, true},
		"a leader":         {lead, false},
	} {
		kv := &coldFlagRecordingKV{valueSuffix: payload}
		r := newFixtureWith(t, func(mem store.KV) store.KV {
			kv.KV = mem
			return kv
		}, func(cfg *ReplicaConfig) { cfg.PayloadBytesMax = raftcore.LargeEntryBytesMax })
		c.append(r)
		r.runUntilIdle()
		if len(kv.coldFlags) != 1 || kv.coldFlags[0] != c.cold {
			t.Errorf("%s: entry written with cold flags %v, want [%v]", name, kv.coldFlags, c.cold)
		}
	}
}
