package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// retentionTruncation returns the command that a leader would propose to enforce r at nowMillis.
func (w *fixture) retentionTruncation(r Retention, nowMillis int64) (Truncation, bool) {
	w.t.Helper()
	v := w.newStoreView()
	trunc, ok, err := r.PlanTruncation(v, testKeyPrefix, w.readRaftEntry, nowMillis)
	if err != nil {
		w.t.Fatalf("Truncation: %v", err)
	}
	if err := v.Close(); err != nil {
		w.t.Fatalf("Close: %v", err)
	}
	return trunc, ok
}

// maybeAddTruncation may insert a Truncation at a random position in payloads. One in ten calls
// inserts an invalid one.
func maybeAddTruncation(t *rapid.T, w *fixture, payloads [][]byte) [][]byte {
	trunc, ok := w.retentionTruncation(Retention{
		Millis: rapid.SampledFrom([]int64{0, 0, 1, 2, sessionIdleMillisMax}).Draw(t, "retention"),
		Bytes:  rapid.SampledFrom([]int64{0, 1, 200, 700}).Draw(t, "bytes"),
	}, rapid.SampledFrom([]int64{1, 2, 3, 2 * sessionIdleMillisMax}).Draw(t, "now"))
	if rapid.IntRange(0, 9).Draw(t, "nonsense") == 0 {
		trunc = Truncation{To: math.MaxInt64, Bytes: 5, Discard: 7}
		ok = true
	}
	if !ok {
		return payloads
	}
	return slices.Insert(payloads, rapid.IntRange(0, len(payloads)).Draw(t, "place"), trunc.Command().appendLegacy(nil))
}

func TestTruncationAdvancesLogStart(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(10, nonIdempotentBatch(2))
	w.applyRaftEntry(20, nonIdempotentBatch(3))
	w.applyRaftEntry(30, nonIdempotentBatch(4))

	trunc, ok := w.retentionTruncation(Retention{Millis: 10}, 30)
	if want := (Truncation{To: 2, Bytes: uint64(len(nonIdempotentBatch(2))), Discard: 4}); !ok || trunc != want {
		t.Fatalf("truncation for 10 ms retention = %+v, %v, want %+v", trunc, ok, want)
	}

	expectOutcomes(t,
		w.applyRaftEntry(31, nonIdempotentBatch(1), trunc.Command().appendLegacy(nil), nonIdempotentBatch(1)),
		"accepted 9", "accepted 2", "accepted 10")
	w.reopenStateMachine()
	if start, high := w.machine.Bounds(); start != 2 || high != 11 || w.machine.Discarded() != 4 {
		t.Fatalf("after the truncation: Bounds() = [%d, %d), Discarded() = %d, want [2, 11) and 4",
			start, high, w.machine.Discarded())
	}

	got := w.machine.Bytes()
	want := int64(len(nonIdempotentBatch(3)) + len(nonIdempotentBatch(4)) + 2*len(nonIdempotentBatch(1)))
	if got != want {
		t.Fatalf("Bytes() after the truncation = %d, want %d", got, want)
	}
	if o := baseOffsets(mustReadResult(w.readBatches(2, math.MaxInt))); !slices.Equal(o, []int64{2, 5, 9, 10}) {
		t.Fatalf("Read(offset 2) = batches at %v, want [2 5 9 10]", o)
	}

	var e *OutOfRangeError
	if _, err := w.readBatches(1, 1); !errors.As(err, &e) || e.LogStart != 2 || e.HighWatermark != 11 {
		t.Fatalf("Read(offset 1) = %v, want an OutOfRangeError with bounds [2, 11)", err)
	}
}

func mustReadResult(c Chunk, err error) Chunk {
	if err != nil {
		panic(err)
	}
	return c
}

func TestTruncationOfAllRecordsKeepsOffsets(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(10, nonIdempotentBatch(2))
	w.applyRaftEntry(20, producerBatch(7, 0, 3))
	trunc, ok := w.retentionTruncation(Retention{Millis: 1}, 1000)
	want := (Truncation{To: 5, Bytes: uint64(len(nonIdempotentBatch(2)) + len(nonIdempotentBatch(3))), Discard: 5})
	if !ok || trunc != want {
		t.Fatalf("truncation for 1 ms retention = %+v, %v, want %+v", trunc, ok, want)
	}

	w.applyRaftEntry(1000, trunc.Command().appendLegacy(nil))
	w.reopenStateMachine()
	if start, high := w.machine.Bounds(); start != 5 || high != 5 || w.machine.Bytes() != 0 {
		t.Fatalf("after truncating all records: Bounds() = [%d, %d), Bytes() = %d, want [5, 5) and 0",
			start, high, w.machine.Bytes())
	}
	if c, err := w.readBatches(5, 1); err != nil || len(c.Batches) != 0 {
		t.Fatalf("Read(log end) = %v, %v, want no batches", c, err)
	}
	if again, ok := w.retentionTruncation(Retention{Millis: 1, Bytes: 1}, 5000); ok {
		t.Fatalf("retention truncation of an empty partition = %+v, want none", again)
	}

	expectOutcomes(t, w.applyRaftEntry(1001, producerBatch(7, 0, 3), producerBatch(7, 3, 1)), "duplicate 2",
		"accepted 5")
	w.reopenStateMachine()
	if o := baseOffsets(mustReadResult(w.readBatches(5, 1))); !slices.Equal(o, []int64{5}) {
		t.Fatalf("Read(offset 5) = batches at %v, want [5]", o)
	}
}

func TestTruncationRejectedIfInvalid(t *testing.T) {
	size := uint64(len(nonIdempotentBatch(2)))
	for name, trunc := range map[string]Truncation{
		"past the high watermark":         {To: 7, Bytes: 3 * size, Discard: 7},
		"at its own entry":                {To: 6, Bytes: 3 * size, Discard: 9},
		"of an entry still to come":       {To: 4, Bytes: 2 * size, Discard: 11},
		"back to before the log start":    {To: 1, Bytes: size, Discard: 8},
		"without bytes that are gone":     {To: 4, Bytes: size - 1, Discard: 5},
		"of more bytes than there are":    {To: 4, Bytes: 4 * size, Discard: 5},
		"of fewer entries than discarded": {To: 4, Bytes: 2 * size, Discard: 2},
		"with a negative offset":          {To: -1, Bytes: 2 * size, Discard: 8},
		"of the records beside it":        {To: 8, Bytes: 3 * size, Discard: 8},
		"of bytes without records":        {To: 2, Bytes: 2 * size, Discard: 5},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			for range 3 {
				w.applyRaftEntry(5, nonIdempotentBatch(2))
			}

			first := Truncation{To: 2, Bytes: size, Discard: 4}
			w.machine.applyTruncation(first, 8, 6, new(store.Batch))
			before := w.machine.state
			var b store.Batch

			e := raftcore.Entry{Time: 5, Payloads: [][]byte{trunc.Command().appendLegacy(nil)}}
			if outcome := w.machine.Apply(raftcore.Position{Index: 9, Term: 3}, &e,
				&b)[0]; outcome.Verdict != raftcore.Invalid {
				t.Fatalf("Apply(truncation %+v) = %v, want Invalid", trunc, outcome)
			}
			if w.machine.state != before || len(b.Ops()) != 0 {
				t.Fatalf("invalid truncation left state %+v and %d store writes, want %+v and 0",
					w.machine.state, len(b.Ops()), before)
			}

			e.Payloads[0] = first.Command().appendLegacy(nil)
			outcome := w.machine.Apply(raftcore.Position{Index: 9, Term: 3}, &e, &b)[0]
			if outcome.Verdict != raftcore.Duplicate || w.machine.state != before {
				t.Fatalf("Apply(repeated truncation) = %v with state %+v, want Duplicate and %+v",
					outcome, w.machine.state, before)
			}
		})
	}
}

func TestTruncationDropsEntriesWithoutRecords(t *testing.T) {
	w := newFixture(t)
	for range entriesWithoutRecordsMax {
		expectOutcomes(t, w.applyRaftEntry(1, producerBatch(7, 5, 1)), "unknown producer -1")
	}

	before := w.lastRaftIndex
	w.applyRaftEntry(1, nonIdempotentBatch(2))
	if trunc, ok := w.machine.RaftLogOnlyTruncation(entriesWithoutRecordsMax); ok {
		t.Fatalf("RaftLogOnlyTruncation(entriesWithoutRecordsMax) = %+v, want none", trunc)
	}

	trunc, ok := w.machine.RaftLogOnlyTruncation(before)
	if want := (Truncation{Discard: before}); !ok || trunc != want {
		t.Fatalf("RaftLogOnlyTruncation(%d) = %+v, %v, want %+v", before, trunc, ok, want)
	}

	expectOutcomes(t, w.applyRaftEntry(1, trunc.Command().appendLegacy(nil), trunc.Command().appendLegacy(nil)),
		"accepted 0", "duplicate 0")
	w.reopenStateMachine()
	if w.machine.Discarded() != before {
		t.Errorf("Discarded() = %d, want %d", w.machine.Discarded(), before)
	}
	if o := baseOffsets(mustReadResult(w.readBatches(0, 1))); !slices.Equal(o, []int64{0}) {
		t.Errorf("Read(offset 0) = batches at %v, want [0]", o)
	}
}

func TestClientBatchCannotForgeTruncation(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, nonIdempotentBatch(1))
	b := nonIdempotentBatch(1)

	// A client can put anything in the first 12 bytes of a batch, because the CRC does not cover
	// them.
	copy(b, Truncation{To: 1, Bytes: 1, Discard: 3}.Command().appendLegacy(nil)[:12])
	if _, err := recordbatch.Validate(b, recordbatch.Limits{RecordBytesMax: 10, BatchBytesMax: 1000}); err == nil {
		t.Fatal("Validate(batch with an overwritten length) = nil, want an error")
	}

	copy(b[8:12], nonIdempotentBatch(1)[8:12])
	if _, err := recordbatch.Validate(b, recordbatch.Limits{RecordBytesMax: 10, BatchBytesMax: 1000}); err != nil {
		t.Fatalf("Validate(batch with the truncation magic as its base offset) = %v, want nil", err)
	}

	expectOutcomes(t, w.applyRaftEntry(1, b), "accepted 1")
	const truncationBytesMax = len(truncationMagic) + 1 + 4*binary.MaxVarintLen64
	if truncationBytesMax >= recordbatch.HeaderBytes {
		t.Fatalf("truncationBytesMax = %d, want less than a batch header (%d)",
			truncationBytesMax, recordbatch.HeaderBytes)
	}
	if start, _ := w.machine.Bounds(); start != 0 {
		t.Fatalf("log start after a forged truncation = %d, want 0", start)
	}
}

func TestRetentionKeepsConfiguredBytes(t *testing.T) {
	w := newFixture(t)
	for range 10 {
		w.applyRaftEntry(1, nonIdempotentBatch(1))
	}

	size := int64(len(nonIdempotentBatch(1)))
	for _, c := range []struct {
		bytes int64
		to    raftcore.Offset // 0 means no truncation
	}{{0, 0}, {10 * size, 0}, {10*size - 1, 0}, {9 * size, 1}, {9*size - 1, 1}, {size, 9}, {1, 9}, {math.MaxInt64, 0}} {
		if trunc, ok := w.retentionTruncation(Retention{Bytes: c.bytes}, 0); ok != (c.to > 0) || trunc.To != c.to {
			t.Errorf("truncation to retain %d of %d bytes = %+v, %v, want To %d (0: none)",
				c.bytes, 10*size, trunc, ok, c.to)
		}
	}
}

func TestRetentionHoldEndsByTimeOrSize(t *testing.T) {
	w := newFixture(t)
	for range 10 {
		w.applyRaftEntry(1, nonIdempotentBatch(1))
	}

	size := int64(len(nonIdempotentBatch(1)))
	for hold, wantHeld := range map[Hold]bool{
		{UntilMillis: 101, Cut: 6, BytesMax: 4*size + 1}: true,
		{UntilMillis: 100, Cut: 6, BytesMax: 4*size + 1}: false,
		{UntilMillis: 101, Cut: 6, BytesMax: 4 * size}:   false,
		{UntilMillis: 101, Cut: 0, BytesMax: 99 * size}:  false,
	} {
		if _, ok := w.retentionTruncation(Retention{Millis: 5, Bytes: 1, Hold: hold}, 100); ok == wantHeld {
			t.Errorf("Truncation() with %+v deletes records = %v, want %v", hold, ok, !wantHeld)
		}
	}
}

func TestRetentionMatchesLinearScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixture(t)
		type entry struct {
			first        raftcore.Offset
			index        raftcore.Index
			millis, size int64
		}

		var kept []entry
		now := int64(0)
		for range rapid.IntRange(1, 20).Draw(t, "entries") {
			now += rapid.Int64Range(0, 5).Draw(t, "later")
			count := rapid.IntRange(1, 30).Draw(t, "records")
			_, high := w.machine.Bounds()
			w.applyRaftEntry(now, nonIdempotentBatch(count))
			kept = append(kept, entry{high, w.lastRaftIndex, now, int64(len(nonIdempotentBatch(count)))})

			r := Retention{
				Millis: rapid.Int64Range(0, 12).Draw(t, "millis"),
				Bytes:  rapid.Int64Range(0, 2000).Draw(t, "bytes"),
			}
			total := int64(0)
			for _, e := range kept {
				total += e.size
			}

			drop := 0
			for left := total; drop < len(kept); drop++ {
				e := kept[drop]
				left -= e.size
				if (r.Bytes == 0 || left < r.Bytes) && (r.Millis == 0 || e.millis >= now-r.Millis) {
					break
				}
			}

			trunc, ok := w.retentionTruncation(r, now)
			if w.machine.Bytes() != total || ok != (drop > 0) {
				t.Fatalf("Bytes() = %d, want %d; retention %+v truncates = %v, want %d entries dropped",
					w.machine.Bytes(), total, r, ok, drop)
			}

			v := w.newStoreView()
			oldest, err := LoadOldestRecord(v, testKeyPrefix, w.readRaftEntry)
			if err != nil || oldest != (Oldest{kept[0].first, kept[0].index, kept[0].millis}) {
				t.Fatalf("LoadOldestRecord() = %+v, %v, want %+v", oldest, err, kept[0])
			}
			if r.Due(oldest, total, now) && !ok && (r.Bytes == 0 || total <= r.Bytes) {
				t.Fatalf("retention %+v is due by age but returns no truncation, want one", r)
			}
			if !ok {
				continue
			}

			to := high + raftcore.Offset(count)
			if drop < len(kept) {
				to = kept[drop].first
			}
			if trunc.To != to {
				t.Fatalf("retention truncation = %+v, want %d entries dropped, up to offset %d", trunc, drop, to)
			}

			if rapid.Bool().Draw(t, "propose") && drop < len(kept) {
				w.applyRaftEntry(now, trunc.Command().appendLegacy(nil))
				kept = kept[drop:]
				w.reopenStateMachine()
			}
		}
	})
}

func FuzzControlCommand(f *testing.F) {
	f.Add(Truncation{To: 2, Bytes: uint64(len(nonIdempotentBatch(2))), Discard: 4}.Command().appendLegacy(nil))
	f.Add(Truncation{To: math.MaxInt64, Bytes: math.MaxUint64, Discard: math.MaxUint64}.Command().appendLegacy(nil))
	f.Add(Truncation{To: 3, Bytes: uint64(len(nonIdempotentBatch(2))), Discard: 4, Into: 1}.Command().appendLegacy(nil))
	f.Add(TimeIndexBackfill{EndOffset: 4, MaxTimestamp: -1}.Command().appendLegacy(nil))
	f.Add([]byte(truncationMagic))
	f.Fuzz(func(t *testing.T, payload []byte) {
		c := DecodeCommand(payload, raftcore.Version4)
		if order, ok := decodeTruncation(c.Body); ok && c.Kind == KindTruncation &&
			!bytes.Equal(order.Command().appendLegacy(nil), payload) {
			t.Fatalf("truncation %x re-encodes as %x, want the same bytes", payload, order.Command().appendLegacy(nil))
		}
		if order, ok := decodeTimeIndexBackfill(c.Body); ok && c.Kind == KindTimeIndexBackfill &&
			!bytes.Equal(order.Command().appendLegacy(nil), payload) {
			t.Fatalf("time index backfill %x re-encodes as %x, want the same bytes",
				payload, order.Command().appendLegacy(nil))
		}

		w := newFixtureWithConfig(t, Limits{}, raftcore.Version4)
		w.applyRaftEntry(1, nonIdempotentBatch(2))
		w.applyRaftEntry(1, nonIdempotentBatch(2))

		// Replicas trust the leader's truncation. One that contradicts the records makes only a read
		// from the store fail, so the fixture must not compare that with a read from memory.
		w.recent, w.forgetsEntry = Recent{}, true
		w.applyRaftEntry(1, payload)

		start, high := w.machine.Bounds()
		if start < 0 || start > high || w.machine.Bytes() < 0 || w.machine.Discarded() >= w.lastRaftIndex {
			t.Fatalf("after Apply(): bounds [%d, %d), %d bytes, Discarded() = %d, want ordered bounds, "+
				"no negative value and Discarded() below %d",
				start, high, w.machine.Bytes(), w.machine.Discarded(), w.lastRaftIndex)
		}
	})
}

func TestRetentionAllowsSmallOvershoot(t *testing.T) {
	for _, c := range []struct {
		r             Retention
		oldest, bytes int64
		due           bool
	}{
		{Retention{}, 0, math.MaxInt64, false},
		{Retention{Millis: 3200}, 10_000 - 3300, 0, false},
		{Retention{Millis: 3200}, 10_000 - 3301, 0, true},
		// An empty partition reports MaxInt64 as its oldest time.
		{Retention{Millis: 1}, math.MaxInt64, 0, false},
		{Retention{Millis: math.MaxInt64}, 0, 0, false},
		{Retention{Bytes: 3200}, 0, 3300, false},
		{Retention{Bytes: 3200}, 0, 3301, true},
		{Retention{Millis: 3200, Bytes: 3200}, 10_000, 3301, true},
	} {
		if got := c.r.Due(Oldest{TimeMillis: c.oldest}, c.bytes, 10_000); got != c.due {
			t.Errorf("Retention%+v.Due(oldest %d, %d bytes, now 10000) = %v, want %v",
				c.r, c.oldest, c.bytes, got, c.due)
		}
	}
}

func TestPartialTruncationKeepsIndexRow(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version4)
	w.applyRaftEntry(10, nonIdempotentBatch(2), nonIdempotentBatch(3))
	w.applyRaftEntry(20, nonIdempotentBatch(4))
	first := w.lastRaftIndex - 2

	for _, c := range []struct {
		to      raftcore.Offset
		begins  int64 // base offset of the first batch read
		discard raftcore.Index
	}{
		{1, 0, first - 1},
		{3, 2, first - 1},
		{4, 2, first - 1},
		{5, 5, first + 1},
		{8, 5, first + 1},
		{9, -1, first + 2},
	} {
		w.deleteRecordsBefore(c.to)
		w.reopenStateMachine()
		if start, high := w.machine.Bounds(); start != c.to || high != 9 || w.machine.Discarded() != c.discard {
			t.Fatalf("after the truncation: Bounds() = [%d, %d), Discarded() = %d, want [%d, 9) and %d",
				start, high, w.machine.Discarded(), c.to, c.discard)
		}

		o := baseOffsets(mustReadResult(w.readBatches(c.to, math.MaxInt)))
		if len(o) == 0 && c.begins >= 0 || len(o) > 0 && o[0] != c.begins {
			t.Fatalf("Read(log start %d) = batches at %v, want the first at %d (-1: none)", c.to, o, c.begins)
		}

		var out *OutOfRangeError
		if _, err := w.readBatches(c.to-1, 1); !errors.As(err, &out) || out.LogStart != c.to {
			t.Fatalf("Read(offset %d) = %v, want an OutOfRangeError with log start %d", c.to-1, err, c.to)
		}
	}

	if w.machine.Bytes() != 0 {
		t.Errorf("Bytes() after deleting all records = %d, want 0", w.machine.Bytes())
	}
}

func TestRetentionAfterPartialTruncation(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version4)
	for i := range int64(4) {
		w.applyRaftEntry(10*i, nonIdempotentBatch(5))
	}

	// Build a retention command that truncates to offset 5. Before that command is applied, a
	// client deletes the records before offset 7, so the command must have no effect.
	old, _ := w.retentionTruncation(Retention{Millis: 25}, 30)
	w.deleteRecordsBefore(7)
	expectOutcomes(t, w.applyRaftEntry(30, old.Command().appendLegacy(nil)), "duplicate 7")
	if trunc, ok := w.retentionTruncation(Retention{Millis: 20}, 30); ok {
		t.Fatalf("truncation for 20 ms retention = %+v, want none because offset 7 has not expired", trunc)
	}

	if o, _, err := withView(w, func(v store.View) (raftcore.Offset, bool, error) {
		o, err := OffsetAtAppendTime(v, testKeyPrefix, w.readRaftEntry, nil, 0)
		return o, true, err
	}); err != nil || o != 7 {
		t.Errorf("OffsetAtAppendTime(0) = %d, %v, want log start 7", o, err)
	}

	trunc, ok := w.retentionTruncation(Retention{Bytes: 1}, 30)
	if !ok || trunc.To != 15 || trunc.Into != 0 {
		t.Fatalf("truncation for 1-byte retention = %+v, %v, want To 15 and Into 0", trunc, ok)
	}

	expectOutcomes(t, w.applyRaftEntry(30, trunc.Command().appendLegacy(nil)), "accepted 15")
	w.reopenStateMachine()
}

func TestPartialTruncationRequiresVersion4(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version3)
	w.applyRaftEntry(1, nonIdempotentBatch(5))
	trunc, _, err := withView(w, func(v store.View) (Truncation, bool, error) {
		return NewTruncationToOffset(v, testKeyPrefix, 2)
	})
	if err != nil || trunc.Into != 2 {
		t.Fatalf("NewTruncationToOffset(2) = %+v, %v, want Into 2", trunc, err)
	}

	expectOutcomes(t, w.applyRaftEntry(1, trunc.Command().appendLegacy(nil)), "invalid -1")
	w.clusterVersion = raftcore.Version4
	expectOutcomes(t, w.applyRaftEntry(1, trunc.Command().appendLegacy(nil)), "accepted 2")
}
