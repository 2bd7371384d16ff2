package partition

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestRecentDuplicateReturnsOriginalOffset(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(1, 0, 10), producerBatch(1, 10, 1), producerBatch(1, 11, 2),
		producerBatch(1, 13, 1), producerBatch(1, 14, 1))
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 0, 10), producerBatch(1, 11, 2), producerBatch(1, 14, 1)),
		"duplicate 0", "duplicate 11", "duplicate 14")

	// After a sixth batch, the partition forgets the producer's first one. A retry of it is still a
	// duplicate, but its offset is unknown (-1).
	w.applyRaftEntry(1, producerBatch(1, 15, 1))
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 0, 10), producerBatch(1, 10, 1)), "duplicate -1",
		"duplicate 10")
	w.reopenStateMachine()
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 0, 10), producerBatch(1, 10, 1), producerBatch(1, 16, 1)),
		"duplicate -1", "duplicate 10", "accepted 16")
}

func TestOverlappingBatchReportsSequenceGap(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(1, 0, 10), producerBatch(1, 10, 1), producerBatch(1, 11, 2),
		producerBatch(1, 13, 1), producerBatch(1, 14, 1), producerBatch(1, 15, 4))
	expectOutcomes(t,
		w.applyRaftEntry(1, producerBatch(1, 11, 1), producerBatch(1, 15, 5), producerBatch(1, 9, 2),
			producerBatch(1, 20, 1), producerBatch(1, 14, 2)),
		"sequence gap -1", "sequence gap -1", "sequence gap -1", "sequence gap -1", "sequence gap -1")
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 9, 1)), "duplicate -1")
}

func TestUnusedSequenceReportsSequenceGap(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(1, 0, 1), producerBatch(1, 1, 1), producerBatch(1, 2, 1), producerBatch(1, 3, 1),
		producerBatch(1, 4, 1), producerBatch(1, 5, 1))
	expectOutcomes(t,
		w.applyRaftEntry(1, producerBatch(1, math.MaxInt32, 1), producerBatch(1, math.MaxInt32-5, 2),
			producerBatch(1, 1<<30, 1)), "sequence gap -1", "sequence gap -1", "sequence gap -1")
}

func TestNewProducerEpochFencesOldEpoch(t *testing.T) {
	w := newFixture(t)
	epoch := func(e int16, sequence int32) []byte {
		return newRecordBatch(recordbatch.Producer{ID: 1, Epoch: e, Sequence: sequence}, 1)
	}
	expectOutcomes(t,
		w.applyRaftEntry(1, epoch(0, 0), epoch(0, 1), epoch(2, 2), epoch(2, 0), epoch(0, 1), epoch(1, 0),
			epoch(2, 1), epoch(2, 0)),
		"accepted 0", "accepted 1", "sequence gap -1", "accepted 2", "fenced -1", "fenced -1",
		"accepted 3", "duplicate 2")

	w.reopenStateMachine()
	expectOutcomes(t, w.applyRaftEntry(1, epoch(1, 0), epoch(2, 2)), "fenced -1", "accepted 4")
}

func TestProducerSequenceWrapsAround(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(1, 0, 1))
	s, _ := w.machine.producerSessions.find(1)

	// Move the producer's sequence close to MaxInt32, as if it had written that many records.
	s.lastBatch = batchMeta{math.MaxInt32 - 3, 2, 0}
	s.recordsWritten = math.MaxInt32 - 1
	expectOutcomes(t,
		w.applyRaftEntry(1, producerBatch(1, math.MaxInt32-1, 4), producerBatch(1, 2, 1),
			producerBatch(1, math.MaxInt32-1, 4), producerBatch(1, 3, 1), producerBatch(1, 4, 1),
			producerBatch(1, 5, 1)),
		"accepted 1", "accepted 5", "duplicate 1", "accepted 6", "accepted 7", "accepted 8")

	expectOutcomes(t,
		w.applyRaftEntry(1, producerBatch(1, math.MaxInt32-3, 2), producerBatch(1, 7, 1), producerBatch(1, 6, 1),
			producerBatch(1, math.MaxInt32-1, 4)),
		"duplicate -1", "sequence gap -1", "accepted 9", "duplicate -1")
}

func TestLegacyProducerExpiryUsesAppendTime(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1000, producerBatch(1, 0, 1), producerBatch(2, 0, 1))
	w.applyRaftEntry(2000, producerBatch(2, 1, 1))

	// An earlier timestamp from a slow leader clock must be ignored.
	w.applyRaftEntry(500, producerBatch(3, 0, 1))
	if s, _ := w.machine.producerSessions.find(3); s.lastUsedMillis != 2000 {
		t.Fatalf("session's lastUsedMillis after the leader's clock stepped back = %d, want 2000", s.lastUsedMillis)
	}

	expectOutcomes(t, w.applyRaftEntry(1000+sessionIdleMillisMax, producerBatch(1, 0, 1)), "duplicate 0")
	expectOutcomes(t, w.applyRaftEntry(1001+sessionIdleMillisMax, producerBatch(1, 1, 1)), "unknown producer -1")
	w.reopenStateMachine()
	expectOutcomes(t, w.applyRaftEntry(1001+sessionIdleMillisMax, producerBatch(1, 0, 1), producerBatch(2, 2, 1)),
		"accepted 4", "accepted 5")
}

func TestLegacyExpiryLimitsProducersPerEntry(t *testing.T) {
	w := newFixture(t)
	for id := range int64(3 * sessionsExpiredPerApplyMax) {
		w.applyRaftEntry(1, producerBatch(id, 0, 1))
	}

	for left := 2; left >= 0; left-- {
		w.applyRaftEntry(2 + sessionIdleMillisMax)
		if n := w.machine.producerSessions.len(); n != left*sessionsExpiredPerApplyMax {
			t.Fatalf("%d producer sessions remain after an expiry step, want %d", n, left*sessionsExpiredPerApplyMax)
		}
	}

	w.reopenStateMachine()
	if n := w.machine.producerSessions.len(); n != 0 {
		t.Fatalf("restart loaded %d expired producer sessions, want 0", n)
	}
}

func TestLegacyProducerExpiryEvictsLRU(t *testing.T) {
	w := newFixture(t)
	var payloads [][]byte
	for id := range int64(legacySessionsMax) {
		payloads = append(payloads, producerBatch(id, 0, 1))
	}

	w.applyRaftEntry(1, payloads...)
	// Producer 0 appends again, so producers 1 and 2 are the least recently used and expire first.
	w.applyRaftEntry(1, producerBatch(0, 1, 1), producerBatch(legacySessionsMax, 0, 1),
		producerBatch(legacySessionsMax+1, 0, 1))
	w.reopenStateMachine()
	expectOutcomes(t,
		w.applyRaftEntry(1, producerBatch(0, 2, 1), producerBatch(1, 1, 1), producerBatch(2, 1, 1),
			producerBatch(3, 1, 1)),
		"accepted 32771", "unknown producer -1", "unknown producer -1", "accepted 32772")
	if n := w.machine.producerSessions.len(); n != legacySessionsMax {
		t.Fatalf("%d producer sessions remain after LRU eviction, want %d", n, legacySessionsMax)
	}
}

// dedupReferenceModel is a reference implementation of deduplication that remembers every batch.
type dedupReferenceModel struct {
	acceptedBatchesByProducer map[int64][]modelBatch // batches of each producer's current epoch
	epochByProducer           map[int64]int16
	nextOffset                raftcore.Offset
}

type modelBatch struct {
	sequence int32
	count    int
	offset   raftcore.Offset
}

func (m *dedupReferenceModel) apply(p recordbatch.Producer, count int) raftcore.Outcome {
	before := m.acceptedBatchesByProducer[p.ID]
	expected := int32(0)
	for _, b := range before {
		expected += int32(b.count)
	}

	o := raftcore.Outcome{Offset: -1, Count: uint32(count)}
	switch {
	case p.ID == -1:
	case before == nil && p.Sequence != 0:
		o.Verdict = raftcore.UnknownProducer
	case before == nil:
	case p.Epoch < m.epochByProducer[p.ID]:
		o.Verdict = raftcore.Fenced
	case p.Epoch > m.epochByProducer[p.ID] && p.Sequence != 0:
		o.Verdict = raftcore.SequenceGap
	case p.Epoch > m.epochByProducer[p.ID]:
		before = nil
	case p.Sequence != expected:
		return m.checkDuplicate(before, p.Sequence, o)
	}

	if o.Verdict != raftcore.Accepted {
		return o
	}

	o.Offset = m.nextOffset
	m.nextOffset += raftcore.Offset(count)
	if p.ID != -1 {
		m.acceptedBatchesByProducer[p.ID] = append(before, modelBatch{p.Sequence, count, o.Offset})
		m.epochByProducer[p.ID] = p.Epoch
	}
	return o
}

func (m *dedupReferenceModel) checkDuplicate(before []modelBatch, sequence int32, o raftcore.Outcome) raftcore.Outcome {
	o.Verdict = raftcore.SequenceGap
	window := before[max(0, len(before)-dedupWindowBatches):]
	if int64(sequence)+int64(o.Count) <= int64(window[0].sequence) {
		o.Verdict = raftcore.Duplicate
	}

	for _, b := range window {
		if b.sequence == sequence && b.count == int(o.Count) {
			o.Verdict = raftcore.Duplicate
			o.Offset = b.offset
		}
	}

	return o
}

func TestSessionsMatchModelAcrossRestarts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steady := newFixture(t)
		restarting := newFixture(t)
		model := &dedupReferenceModel{
			acceptedBatchesByProducer: map[int64][]modelBatch{},
			epochByProducer:           map[int64]int16{},
		}

		for range rapid.IntRange(1, 25).Draw(t, "entries") {
			var payloads [][]byte
			var want []raftcore.Outcome
			for range rapid.IntRange(0, 6).Draw(t, "batches") {
				p, count := drawBatchParams(t)
				payloads = append(payloads, newRecordBatch(p, count))
				want = append(want, model.apply(p, count))
			}

			if rapid.Bool().Draw(t, "restart") {
				restarting.reopenStateMachine()
			}

			for _, w := range []*fixture{steady, restarting} {
				got := w.applyRaftEntry(int64(len(payloads)), payloads...)
				if !slices.Equal(formatOutcomes(got), formatOutcomes(want)) {
					t.Fatalf("Apply() = %v, want %v as in the model", formatOutcomes(got), formatOutcomes(want))
				}
			}
		}

		restarting.reopenStateMachine()
		if got, want := dumpState(restarting.machine), dumpState(steady.machine); !slices.Equal(got, want) {
			t.Fatalf("state of the restarted replica = %v, want %v as without restarts", got, want)
		}
	})
}

func drawBatchParams(t *rapid.T) (recordbatch.Producer, int) {
	id := rapid.Int64Range(-1, 2).Draw(t, "producer")
	if id < 0 {
		return recordbatch.None, rapid.IntRange(1, 3).Draw(t, "count")
	}

	epoch := rapid.SampledFrom([]int16{0, 0, 0, 0, 0, 1, 1, 2}).Draw(t, "epoch")
	return recordbatch.Producer{
		ID:       id,
		Epoch:    epoch,
		Sequence: rapid.Int32Range(0, 14).Draw(t, "sequence"),
	}, rapid.IntRange(1, 2).Draw(t, "count")
}

// dumpState returns the encoded partition state, followed by the encoded sessions in LRU order.
func dumpState(m *StateMachine) (s []string) {
	s = append(s, string(appendPartitionState(nil, m.state)))
	for p := m.producerSessions.lruOldest; p != 0; p = m.producerSessions.sessionSlab.at(p).lruNext {
		one := m.producerSessions.sessionSlab.at(p)
		s = append(s, string(appendProducerSession(nil, one, m.producerSessions.dedupWindowOf(one))))
	}
	return s
}

// A batch marked by markAsOldestUnacked starts a producer session at any sequence number. The
// session then rejects gaps and detects duplicates like any other, also after a restart.
func TestOldestUnackedBatchStartsSession(t *testing.T) {
	marked := func(sequence int32) []byte {
		b := producerBatch(1, sequence, 2)
		markAsOldestUnacked(b)
		return b
	}

	w := newFixtureWithConfig(t, Limits{}, raftcore.Version7)
	expectOutcomes(t, w.applyRaftEntry(1, marked(40)), "unknown producer -1")
	w.clusterVersion = raftcore.Version8
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 40, 2), marked(40)), "unknown producer -1", "accepted 0")
	w.reopenStateMachine()
	expectOutcomes(t, w.applyRaftEntry(1, marked(40), marked(44), marked(38), producerBatch(1, 42, 1)),
		"duplicate 0", "sequence gap -1", "sequence gap -1", "accepted 2")
	if c, err := w.readBatches(0, math.MaxInt); err != nil || !slices.Equal(baseOffsets(c), []int64{0, 2}) {
		t.Errorf("read batches at %v, error %v; want offsets 0 and 2", baseOffsets(c), err)
	}
}
