package partition

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// newCompactableFixture returns a partition with the offsets [0, 12) in four entries of three
// records. Entry i has the time 100*(i+1) and the term 3+i.
func newCompactableFixture(t testingT) *fixture {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	for i := range int32(4) {
		w.applyRaftEntry(100*int64(i+1), producerBatch(1, 3*i, 3))
		w.raftTerm++
	}
	return w
}

func (w *fixture) withView(f func(store.View) error) {
	w.t.Helper()
	v := w.newStoreView()
	if err := errors.Join(f(v), v.Close()); err != nil {
		w.t.Fatalf("using or closing a store view: %v", err)
	}
}

// encodeReplacement encodes r as a compaction command that keeps only the records at the given
// offsets. It treats the first record of each batch as a tombstone.
func (w *fixture) encodeReplacement(r Replacement, keep ...int64) (payload []byte) {
	w.t.Helper()
	w.withView(func(v store.View) error {
		batches, err := ReadStoredBatches(v, testKeyPrefix, w.readRaftEntry, r.From, math.MaxInt)
		for _, b := range batches {
			kept, filterErr := recordbatch.Filter(b.Data, func(r recordbatch.KeyedRecord) bool {
				return slices.Contains(keep, r.Offset)
			})
			if err = errors.Join(err, filterErr); kept != nil {
				b.Data = kept
				b.Info, filterErr = recordbatch.ParseStoredHeader(kept)
				r.Batches.Add(&b, len(kept), b.BaseOffset())
				err = errors.Join(err, filterErr)
			}
		}

		if err == nil {
			var c Command
			c, err = r.Encode(v, testKeyPrefix, w.lastRaftIndex, new(w.machine.Summary()))
			payload = c.appendAt(nil, w.clusterVersion)
		}
		return err
	})
	return payload
}

// wantOffsets checks the offsets of the records in the batches that a read returns.
func (w *fixture) wantOffsets(from raftcore.Offset, want ...int64) {
	w.t.Helper()
	c, err := w.readBatches(from, math.MaxInt)
	var got []int64
	for _, b := range c.Batches {
		err = errors.Join(err, recordbatch.Times(b, func(offset, _ int64) bool {
			got = append(got, offset)
			return true
		}))
	}

	if err != nil || !slices.Equal(got, want) || c.Next != c.HighWatermark {
		w.t.Fatalf("Read(offset %d) = offsets %v, Next %d, %v, want %v, Next %d",
			from, got, c.Next, err, want, c.HighWatermark)
	}
}

func TestReplacementStoresCompactedRecords(t *testing.T) {
	w := newCompactableFixture(t)
	lastPackedEntry := w.lastRaftIndex - 2
	expectOutcomes(t, w.applyRaftEntry(900, w.encodeReplacement(Replacement{To: 9, Horizon: 9}, 1, 7)), "accepted 9")
	for range 2 {
		w.wantOffsets(0, 1, 7, 9, 10, 11)
		w.wantOffsets(2, 7, 9, 10, 11)
		w.wantOffsets(8, 9, 10, 11)
		s := w.machine.Summary()
		held := w.machine.TakeEntriesToRetain()
		if s.LogStart != 0 || s.PackedEnd != 9 || s.Horizon != 9 || s.CleanEnd != 0 ||
			!slices.Equal(held.StillNeeded, []raftcore.Index{w.lastRaftIndex}) {
			t.Errorf("after compaction: summary %+v, entries to retain %+v, want LogStart and CleanEnd 0, "+
				"PackedEnd and Horizon 9, and only entry %d retained", s, held, w.lastRaftIndex)
		}

		if d := w.machine.Discarded(); d < lastPackedEntry || d >= lastPackedEntry+2 {
			t.Errorf("Discarded() after compaction = %d, want at least %d and below the first uncompacted entry %d",
				d, lastPackedEntry, lastPackedEntry+2)
		}
		w.reopenStateMachine()
	}

	// A retried batch is still detected as a duplicate after compaction has removed the original.
	expectOutcomes(t, w.applyRaftEntry(900, producerBatch(1, 3, 3)), "duplicate 3")
}

func TestCompactionKeepsAppendTimesAndTerms(t *testing.T) {
	w := newCompactableFixture(t)
	w.applyRaftEntry(900, w.encodeReplacement(Replacement{To: 9}, 1, 7))
	w.withView(func(v store.View) error {
		for from, want := range []int64{100, 100, 300, 300, 300, 300, 300, 300, 400, 400} {
			got, _, err := AppendTimeAtOffset(v, testKeyPrefix, w.readRaftEntry, raftcore.Offset(from))
			if got != want || err != nil {
				t.Errorf("AppendTimeAtOffset(%d) = %d, %v, want %d", from, got, err, want)
			}
		}

		// The order does not matter.
		for millis, want := range map[int64]raftcore.Offset{100: 0, 101: 2, 300: 2, 301: 8, 401: 12} {
			got, err := OffsetAtAppendTime(v, testKeyPrefix, w.readRaftEntry, nil, millis)
			if got != want || err != nil {
				t.Errorf("OffsetAtAppendTime(%d) = %d, %v, want %d", millis, got, err, want)
			}
		}

		batches, err := ReadStoredBatches(v, testKeyPrefix, w.readRaftEntry, 0, math.MaxInt)
		if len(batches) != 3 || batches[0].Info.LeaderEpoch != 3 || batches[1].Info.LeaderEpoch != 5 {
			t.Errorf("ReadStoredBatches() = %+v, want 3 batches, starting with leader epochs 3 and 5", batches)
		}
		return err
	})
}

func TestReplacementReleasesOldCompactedEntry(t *testing.T) {
	w := newCompactableFixture(t)
	w.applyRaftEntry(900, w.encodeReplacement(Replacement{To: 9}, 1, 7))
	old := w.lastRaftIndex
	expectOutcomes(t, w.applyRaftEntry(900, w.encodeReplacement(Replacement{To: 8}, 7)), "accepted 8")

	if held := w.machine.TakeEntriesToRetain(); !slices.Equal(held.StillNeeded, []raftcore.Index{w.lastRaftIndex}) ||
		len(held.NoLongerNeeded) != 1 || held.NoLongerNeeded[0].Index != old {
		t.Errorf("TakeEntriesToRetain() = %+v, want entry %d still needed and %d no longer needed",
			held, w.lastRaftIndex, old)
	}

	if held := w.machine.TakeEntriesToRetain(); held.NoLongerNeeded != nil {
		t.Errorf("second TakeEntriesToRetain() = %+v, want NoLongerNeeded empty", held)
	}

	delete(w.raftEntryData, old)
	w.reopenStateMachine()
	w.wantOffsets(0, 7, 9, 10, 11)
}

func TestRejectedReplacementChangesNothing(t *testing.T) {
	w := newCompactableFixture(t)
	first := w.encodeReplacement(Replacement{To: 3}, 1)
	expectOutcomes(t, w.applyRaftEntry(900, first, nil), "invalid -1", "invalid -1")
	expectOutcomes(t, w.applyRaftEntry(900, first), "accepted 3")

	before := w.machine.Summary()
	if o := w.applyRaftEntry(900, first)[0]; o.Value != ErrStaleCompactionStep {
		t.Errorf("Apply(repeated Replacement) = %+v, want ErrStaleCompactionStep", o)
	}

	for name, payload := range map[string][]byte{ // the order does not matter
		"skips rows":            w.encodeReplacement(Replacement{From: 6, To: 9}, 7),
		"record after range":    w.encodeReplacement(Replacement{From: 3, To: 6}, 7),
		"horizon after the end": w.encodeReplacement(Replacement{From: 3, To: 6, Horizon: 13}),
		"clean end in the rows": w.encodeReplacement(Replacement{From: 3, To: 6, CleanEnd: 7}),
		"truncated":             first[:len(replacementMagic)+3],
	} {
		if o := w.applyRaftEntry(900, payload)[0]; o.Verdict != raftcore.Invalid || w.machine.Summary() != before {
			t.Errorf("%s: Apply(Replacement) = %+v with summary %+v, want Invalid and %+v",
				name, o, w.machine.Summary(), before)
		}
	}

	v7 := newFixtureWithConfig(t, Limits{}, raftcore.Version7)
	v7.applyRaftEntry(100, nonIdempotentBatch(3))
	expectOutcomes(t, v7.applyRaftEntry(900, v7.encodeReplacement(Replacement{To: 3}, 2)), "invalid -1")
}

// The stored partition state must keep the older encoding (stateFormat4) until the partition is
// first compacted. Only then may it switch to stateFormat5.
func TestStateEncodingChangesAfterCompaction(t *testing.T) {
	w := newCompactableFixture(t)
	before := appendPartitionState(nil, w.machine.state)[0]
	w.applyRaftEntry(900, w.encodeReplacement(Replacement{To: 9, Horizon: 9, CleanEnd: 6, PurgedEnd: 1}, 7))
	want := w.machine.state
	w.reopenStateMachine()
	if before != stateFormat4 || appendPartitionState(nil, want)[0] != stateFormat5 || w.machine.state != want {
		t.Errorf("state format before compaction = %d, state after a restart = %+v, want stateFormat4, "+
			"then %+v in stateFormat5", before, w.machine.state, want)
	}

	var b store.Batch
	b.Delete(packKey(testKeyPrefix, 8))
	w.withView(func(store.View) error { return w.kv.Commit(&b, false) })
	if _, err := Open(w.newStoreView(), testKeyPrefix, Limits{}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open() with a compacted range missing from the index = %v, want ErrCorrupt", err)
	}
}

func TestCompactionHistoryOnlyForTombstones(t *testing.T) {
	w := newCompactableFixture(t)
	for i, x := range []struct {
		r    Replacement
		keep []int64
		want CompactionHistory
	}{
		{Replacement{To: 3, CleanEnd: 3}, nil, nil},
		{Replacement{From: 3, To: 6, CleanEnd: 6}, []int64{3}, CompactionHistory{{6, 1001}}},
		{Replacement{From: 6, To: 9, CleanEnd: 9}, []int64{6}, CompactionHistory{{6, 1001}, {9, 1002}}},
		{Replacement{From: 3, To: 4, CleanEnd: 9}, nil, CompactionHistory{{9, 1002}}},
	} {
		w.applyRaftEntry(1000+int64(i), w.encodeReplacement(x.r, x.keep...))
		w.reopenStateMachine()
		if !slices.Equal(w.machine.compactionHistory, x.want) {
			t.Fatalf("compaction history after pass %d = %v, want %v", i, w.machine.compactionHistory, x.want)
		}
	}
}

// The compaction history must stay evenly spaced in time when it is full and has to forget some
// compaction runs. Tombstones expire based on that history, so a large gap in it would delay their
// expiry.
func TestCompactionHistoryStaysEvenlySpaced(t *testing.T) {
	const passes = 1000
	var h CompactionHistory
	for i := range int64(passes) {
		h = h.withCompaction(CompletedCompaction{raftcore.Offset(i), i})
	}

	if len(h) != compactionHistoryLenMax || h[len(h)-1].CompletedAtMillis != passes-1 {
		t.Fatalf("compaction history = %v, want %d entries ending at %d", h, compactionHistoryLenMax, passes-1)
	}

	var previousMillis int64
	for i, c := range h {
		if c.CompletedAtMillis != int64(c.CleanedEndOffset) || c.CompletedAtMillis-previousMillis > passes/15 {
			t.Fatalf("compaction history = %v, want entry %d unaltered, after a gap of at most %d ms", h, i, passes/15)
		}
		previousMillis = c.CompletedAtMillis
	}
}

func TestBatchKeepingItsOffsetsLeavesGaps(t *testing.T) {
	sparse := func(base raftcore.Offset, sequence int32) []byte {
		b, err := recordbatch.Filter(producerBatch(1, sequence, 3), func(r recordbatch.KeyedRecord) bool {
			return r.Offset != 1
		})
		if err != nil {
			t.Fatal(err)
		}
		markToKeepOriginalOffsets(b, base)
		return b
	}

	expectOutcomes(t, newFixtureWithConfig(t, Limits{}, raftcore.Version7).applyRaftEntry(1, sparse(5, 0)),
		"invalid -1")
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	unmarked := sparse(0, 0)
	recordbatch.SetBase(unmarked, 0, 0)
	expectOutcomes(t, w.applyRaftEntry(1, unmarked, sparse(-1, 0), sparse(BaseOffsetMax+1, 0)), "invalid -1",
		"invalid -1", "invalid -1")
	expectOutcomes(t,
		w.applyRaftEntry(1, markAsRetry(sparse(5, 0), 0), nonIdempotentBatch(1), sparse(5, 0),
			sparse(8, 2), sparse(20, 2)),
		"accepted 5", "accepted 8", "duplicate 5", "refused -1", "accepted 20")
	w.reopenStateMachine()
	w.wantOffsets(0, 5, 7, 8, 20, 22)
	w.wantOffsets(9, 20, 22)
}

// FuzzReplacement applies an arbitrary Replacement command to a partition that already has
// compacted records. The partition must reopen with the same state, and every read must succeed or
// report corruption.
func FuzzReplacement(f *testing.F) {
	withPack := func(t testingT) *fixture {
		w := newCompactableFixture(t)
		w.applyRaftEntry(900, w.encodeReplacement(Replacement{To: 6, Horizon: 6, CleanEnd: 6}, 1, 4))
		return w
	}

	w := withPack(f)
	for _, seed := range [][]byte{
		w.encodeReplacement(Replacement{From: 6, To: 12, Horizon: 12, CleanEnd: 12}, 7, 11),
		w.encodeReplacement(Replacement{To: 5, PurgedEnd: 2}, 4),
		w.encodeReplacement(Replacement{To: 5}),
	} {
		f.Add(seed[len(replacementMagic):])
	}

	f.Fuzz(func(t *testing.T, fields []byte) {
		w := withPack(t)
		payload := append([]byte(replacementMagic), fields...)
		decodetest.Bounded(t, len(payload), decodetest.PerByte, func() {
			r, _ := decodeReplacement(fields)
			decodePackBody(r.Batches.body)
		})

		r, _ := decodeReplacement(fields)
		correct := Replacement{To: r.To}
		w.withView(func(v store.View) error {
			_, err := correct.Encode(v, testKeyPrefix, w.lastRaftIndex, new(w.machine.Summary()))
			return err
		})

		// The state machine trusts the leader to compute offsetIndexTruncation, because Apply
		// cannot read the offset index. If it accepted a fuzzed command with a wrong value, the
		// checks below do not hold.
		if w.applyRaftEntry(900, payload)[0].Verdict == raftcore.Accepted &&
			r.offsetIndexTruncation != correct.offsetIndexTruncation {
			return
		}

		describe := func() string {
			return fmt.Sprint(w.machine.state, w.machine.packs.byOffset, w.machine.compactionHistory)
		}
		want := describe()
		w.reopenStateMachine()
		if describe() != want {
			t.Errorf("state after a restart = %s, want %s", describe(), want)
		}
		checkReads(t, w)
	})
}
