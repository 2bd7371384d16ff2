package actors

import (
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore/measure"
)

// readHistogram returns the histogram with the given name and label value.
func readHistogram(c *Counters, name, value string) (found measure.Reading) {
	c.EachHistogram(func(n, _, v, _ string, r measure.Reading) {
		if n == name && v == value {
			found = r
		}
	})
	return found
}

// newFixtureWithMetricsClock returns a fixture whose metrics clock advances by a millisecond on
// every read.
func newFixtureWithMetricsClock(t *testing.T) *fixture {
	r := newFixture(t, nil)
	now := int64(0)
	r.counters.Nanos = func() int64 {
		now += 1e6
		return now
	}
	return r
}

func TestMetricsCountMessageToUnknownMember(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	delete(r.replicaActor.appliedState.Members, 2)
	r.ticks.addTick()
	r.queueForReplica(ticksPending{})
	r.runUntilIdle()

	shown := map[string]uint64{}
	r.counters.Each(func(name, _, _, _ string, v uint64) { shown[name] = v })
	if shown["replica_messages_without_member_total"] == 0 {
		t.Error("replica_messages_without_member_total = 0 after a heartbeat to an unknown member, want at least 1")
	}
}

// tickAndAckAll delivers the given ticks and messages to the replica. Both followers then respond
// to the replica's Raft messages until it sends no more.
func (r *fixture) tickAndAckAll(ticks int, ms ...any) {
	for range ticks {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
	}

	r.queueForReplica(ms...)
	for out := r.runUntilIdle(); len(out) > 0; out = r.runUntilIdle() {
		for _, s := range out {
			switch s.env.GetType() {
			case raftv1.MessageType_MESSAGE_TYPE_APPEND:
				in := newAppendAck(s.env)
				in.From = s.to
				in.Envelopes[0].FromReplica = uint64(s.to)
				r.queueForReplica(in)
			case raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT:
				r.queueForReplica(newInboundMessages(s.to, &raftv1.Envelope{
					Type:    raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
					Term:    s.env.GetTerm(),
					Context: s.env.GetContext(),
				}))
			}
		}
	}
}

func TestMetricsRecordAppendStageLatencies(t *testing.T) {
	r := newFixtureWithMetricsClock(t)
	r.electAsLeader()
	before := r.counters.EntryAppends.Read()
	ms, results := newProposals(t, "a", "b", "c")
	for _, m := range ms {
		m.(*Propose).AdmittedAtNanos = r.counters.nowNanos()
	}

	r.tickAndAckAll(0, ms...)
	for _, res := range results {
		if !res.completed || res.Err != nil || res.CompletedAtNanos == 0 {
			t.Fatalf("proposal = %+v, want success with a completion time", res)
		}
	}

	for _, stage := range []string{"queue", "fsync", "commit", "apply"} {
		if got := readHistogram(&r.counters, "append_stage_duration_seconds", stage); got.Count() != 3 || got.Sum <= 0 {
			t.Errorf("latency histogram of stage %s has %d appends totaling %v s, want 3 and a positive total",
				stage, got.Count(), got.Sum)
		}
	}

	after := r.counters.EntryAppends.Read()
	if after.Count()-before.Count() != 1 || after.Sum-before.Sum != 3 {
		t.Errorf("EntryAppends recorded %d entries with %v appends, want 1 with 3",
			after.Count()-before.Count(), after.Sum-before.Sum)
	}
	if got := readHistogram(&r.counters, "replica_replication_duration_seconds", ""); got.Count() == 0 {
		t.Error("replica_replication_duration_seconds has no observations, want at least 1")
	}
	if w, b := r.counters.QueueWrites.Load(), r.counters.QueueBytes.Load(); w != 0 || b != 0 {
		t.Errorf("idle write queue = %d writes, %d bytes, want empty", w, b)
	}
}

func TestMetricsSkipDurationsWithoutClock(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	ms, _ := newProposals(t, "a")
	r.tickAndAckAll(0, ms...)
	r.counters.EachHistogram(func(name, _, _, _ string, m measure.Reading) {
		if m.Unit == "s" && m.Count() > 0 {
			t.Errorf("%s has %d observations without a clock, want 0", name, m.Count())
		}
	})
}

func TestMetricsTrackWriteQueue(t *testing.T) {
	r := newFixture(t, nil)
	r.electAsLeader()
	r.diskStalled = true
	ms, _ := newProposals(t, "a")
	r.queueForReplica(ms...)
	r.runUntilIdle()
	if n := r.counters.QueueWrites.Load(); n != 0 {
		t.Errorf("QueueWrites = %d before the write reached the LogWriter, want 0", n)
	}

	w := r.heldWrites[0].(*WriteRequest)
	r.system.Root.Send(r.logWriterPID, w) // the write stays queued until runUntilIdle
	if n, b := r.counters.QueueWrites.Load(), r.counters.QueueBytes.Load(); n != 1 || b != int64(w.Batch.Bytes()) ||
		b == 0 {
		t.Errorf("write queue = %d writes, %d bytes, want 1 non-empty write of %d bytes", n, b, w.Batch.Bytes())
	}

	r.runUntilIdle()
	if n, b := r.counters.QueueWrites.Load(), r.counters.QueueBytes.Load(); n != 0 || b != 0 {
		t.Errorf("idle write queue = %d writes, %d bytes, want empty", n, b)
	}
}

func TestMetricsCountElectionsAndTerms(t *testing.T) {
	r := newFixtureWithMetricsClock(t)
	r.electAsLeader()
	if e, terms := r.counters.Elections.Load(), r.counters.TermChanges.Load(); e != 1 || terms != 1 {
		t.Errorf("counted %d elections and %d term changes, want 1 and 1", e, terms)
	}
	if n := readHistogram(&r.counters, "replica_leaderless_duration_seconds", "").Count(); n != 1 {
		t.Errorf("replica_leaderless_duration_seconds has %d observations after an election, want 1", n)
	}
}
