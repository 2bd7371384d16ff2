package partition

import (
	"errors"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// baseOffsets lists the base offsets of a chunk's batches.
func baseOffsets(c Chunk) (o []int64) {
	for _, b := range c.Batches {
		info, err := recordbatch.ParseHeader(b)
		if err != nil {
			panic(err)
		}
		o = append(o, info.BaseOffset)
	}
	return o
}

func TestReadSkipsRejectedBatchesAndSetsOffsets(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(7, 0, 2), producerBatch(7, 0, 2), nonIdempotentBatch(3))
	w.applyRaftEntry(1, []byte("rubbish"), nonIdempotentBatch(1))
	c, err := w.readBatches(0, math.MaxInt)
	if err != nil || c.Next != 6 || c.HighWatermark != 6 || c.LogStart != 0 || len(c.Batches) != 3 {
		t.Fatalf("Read(offset 0) = %+v, %v, want 3 batches, Next 6 and bounds [0, 6)", c, err)
	}

	for i, want := range []int64{0, 2, 5} {
		info, err := recordbatch.Validate(c.Batches[i], recordbatch.Limits{RecordBytesMax: 10, BatchBytesMax: 1000})
		if err != nil || info.BaseOffset != want || info.LeaderEpoch != 3 {
			t.Fatalf("Validate(batch %d) = %+v, %v, want base offset %d and leader epoch 3", i, info, err, want)
		}
	}
}

func TestReadStartsAtContainingBatch(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, nonIdempotentBatch(2), nonIdempotentBatch(3))
	w.applyRaftEntry(1, nonIdempotentBatch(4))
	for from, want := range []int64{0, 0, 2, 2, 2, 5, 5, 5, 5} {
		c, err := w.readBatches(raftcore.Offset(from), 1)
		if err != nil || len(c.Batches) != 1 || baseOffsets(c)[0] != want {
			t.Fatalf("Read(offset %d) = batches at %v, %v, want one batch at %d", from, baseOffsets(c), err, want)
		}
	}

	if c, err := w.readBatches(9, 1); err != nil || len(c.Batches) != 0 || c.Next != 9 {
		t.Fatalf("Read(log end) = %+v, %v, want no batches and Next 9", c, err)
	}
}

func TestReadOutOfRangeReportsBounds(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, nonIdempotentBatch(5))
	w.applyRaftEntry(1, nonIdempotentBatch(5))
	var b store.Batch
	b.Set(partitionStateKey(testKeyPrefix), appendPartitionState(nil, partitionState{
		highWatermark:       10,
		logStart:            7,
		totalBytesWritten:   200,
		bytesBeforeLogStart: uint64(len(nonIdempotentBatch(5))),
	}))

	b.Delete(indexRowKey(testKeyPrefix, 0))
	if err := w.kv.Commit(&b, false); err != nil {
		t.Fatal(err)
	}

	w.reopenStateMachine() // Open must accept a log start in the middle of a batch
	for _, from := range []raftcore.Offset{-1, 0, 6, 11, math.MaxInt64} {
		_, err := w.readBatches(from, 1)
		var e *OutOfRangeError
		if !errors.Is(err, ErrOutOfRange) || !errors.As(err, &e) || e.Offset != from || e.LogStart != 7 ||
			e.HighWatermark != 10 {
			t.Fatalf("Read(offset %d) = %v, want an OutOfRangeError with that offset and bounds [7, 10)", from, err)
		}
	}

	if c, err := w.readBatches(7, 1); err != nil || baseOffsets(c)[0] != 5 || c.LogStart != 7 {
		t.Fatalf("Read(offset 7) = %+v, %v, want the batch at 5 and LogStart 7", c, err)
	}
	if o, err := OffsetAtAppendTime(w.newStoreView(), testKeyPrefix, w.readRaftEntry, nil, 0); err != nil || o != 7 {
		t.Fatalf("OffsetAtAppendTime(0) = %d, %v, want log start 7", o, err)
	}

	// Offset 3 is before the log start, so the result is for the first retained record.
	at, ok, err := AppendTimeAtOffset(w.newStoreView(), testKeyPrefix, w.readRaftEntry, 3)
	if at != 1 || !ok || err != nil {
		t.Fatalf("AppendTimeAtOffset(before the log start) = %d, %v, %v, want 1, true, nil", at, ok, err)
	}
}

func TestReadEmptyPartition(t *testing.T) {
	w := newFixture(t)
	if c, err := w.readBatches(0, 1); err != nil || len(c.Batches) != 0 || c.HighWatermark != 0 {
		t.Fatalf("Read(empty partition) = %+v, %v, want no batches and high watermark 0", c, err)
	}
	if start, high, err := ReadBounds(w.newStoreView(), testKeyPrefix); start != 0 || high != 0 || err != nil {
		t.Fatalf("ReadBounds(empty partition) = %d, %d, %v, want 0, 0, nil", start, high, err)
	}
	if o, err := OffsetAtAppendTime(w.newStoreView(), testKeyPrefix, w.readRaftEntry, nil, 5); o != 0 || err != nil {
		t.Fatalf("OffsetAtAppendTime(empty partition) = %d, %v, want 0, nil", o, err)
	}
}

func TestReadIgnoresWritesAfterSnapshot(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, nonIdempotentBatch(1))
	v := w.newStoreView()
	w.applyRaftEntry(1, nonIdempotentBatch(1))
	c, err := Read(v, testKeyPrefix, w.readRaftEntry, 0, ReadOptions{MaxBytes: math.MaxInt})
	if err != nil || c.Next != 1 || c.HighWatermark != 1 {
		t.Fatalf("Read(view taken before the second append) = %+v, %v, want Next and high watermark 1", c, err)
	}
}

func TestReadsOfAnySizeReturnAllBatches(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixture(t)
		var want []int64
		next := int64(0)
		for range rapid.IntRange(1, 3*indexRowsPerScan).Draw(t, "entries") {
			var payloads [][]byte
			for _, count := range rapid.SliceOfN(rapid.IntRange(0, 4), 0, 4).Draw(t, "counts") {
				if count == 0 {
					payloads = append(payloads, nil)
					continue
				}
				payloads = append(payloads, nonIdempotentBatch(count))
				want = append(want, next)
				next += int64(count)
			}
			w.applyRaftEntry(1, payloads...)
		}

		var got []int64
		at := raftcore.Offset(0)
		maxBytes := rapid.IntRange(0, 2000).Draw(t, "max bytes")
		for at < raftcore.Offset(next) {
			c, err := w.readBatches(at, maxBytes)
			if err != nil || c.Next <= at {
				t.Fatalf("Read(offset %d) = %+v, %v, want a higher next offset", at, c, err)
			}
			got = append(got, baseOffsets(c)...)
			at = c.Next
		}

		if len(got) != len(want) {
			t.Fatalf("reads of %d bytes returned batches at %v, want %v", maxBytes, got, want)
		}

		for i := range got {
			if got[i] != want[i] {
				t.Fatalf("reads of %d bytes returned batches at %v, want %v", maxBytes, got, want)
			}
		}
	})
}

func TestOffsetAtAppendTimeMatchesScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixture(t)
		var times []int64 // append time of each record
		var clock int64
		for range rapid.IntRange(0, 30).Draw(t, "entries") {
			now := rapid.Int64Range(1, 20).Draw(t, "time")
			count := rapid.IntRange(1, 5).Draw(t, "count")
			clock = max(clock, now)
			w.applyRaftEntry(now, nonIdempotentBatch(count))
			for range count {
				times = append(times, clock)
			}
		}

		at := rapid.Int64Range(0, 21).Draw(t, "asked for")
		want := 0
		for want < len(times) && times[want] < at {
			want++
		}

		if got, err := OffsetAtAppendTime(w.newStoreView(), testKeyPrefix, w.readRaftEntry, nil, at); err != nil ||
			got != raftcore.Offset(want) {
			t.Fatalf("OffsetAtAppendTime(%d) = %d, %v, want %d", at, got, err, want)
		}

		for o := range len(times) + 1 {
			millis, ok, err := AppendTimeAtOffset(w.newStoreView(), testKeyPrefix, w.readRaftEntry, raftcore.Offset(o))
			if err != nil || ok != (o < len(times)) || ok && millis != times[o] {
				t.Fatalf("AppendTimeAtOffset(%d) = %d, %v, %v, want that element of %v, or false at the log end",
					o, millis, ok, err, times)
			}
		}
	})
}

func TestReadDetectsIndexAndLogMismatch(t *testing.T) {
	other := func(payloads ...[]byte) []byte { return (&raftcore.Entry{Payloads: payloads}).AppendTo(nil) }
	for name, data := range map[string][]byte{
		"not an entry":    []byte("?"),
		"fewer records":   other(nonIdempotentBatch(2)),
		"more records":    other(nonIdempotentBatch(4)),
		"not a batch":     other([]byte("rubbish")),
		"nothing in it":   other(),
		"the end is gone": other(nonIdempotentBatch(3))[:80],
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.applyRaftEntry(1, nonIdempotentBatch(3))
			w.raftEntryData[w.lastRaftIndex] = data
			if _, err := w.readBatches(0, math.MaxInt); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("Read(entry that does not match the index) = %v, want ErrCorrupt", err)
			}
		})
	}

	w := newFixture(t)
	w.applyRaftEntry(1, nonIdempotentBatch(3))
	delete(w.raftEntryData, w.lastRaftIndex)
	if _, err := w.readBatches(0, 1); err == nil || errors.Is(err, ErrCorrupt) {
		t.Fatalf("Read() with a failing entry source = %v, want an error other than ErrCorrupt", err)
	}
}

func TestReadFetchesOnlyEntriesThatFit(t *testing.T) {
	w := newFixture(t)
	size := len(nonIdempotentBatch(5))
	for range 2 * indexRowsPerScan {
		w.applyRaftEntry(1, nonIdempotentBatch(5), nonIdempotentBatch(5))
	}

	taken, expected := 0, 0
	source := func(i raftcore.Index) (raftcore.Position, []byte, error) {
		taken++
		return w.readRaftEntry(i)
	}

	for next, reads := raftcore.Offset(0), 0; ; reads++ {
		c, err := Read(w.newStoreView(), testKeyPrefix, source, next, ReadOptions{
			MaxBytes:   9 * size,
			BeforeRead: func(bytes int) { expected += bytes },
		})
		if err != nil {
			t.Fatal(err)
		}

		next = c.Next
		if next < c.HighWatermark {
			if len(c.Batches) != 8 {
				t.Fatalf("Read() returned %d batches up to offset %d, want 8 (4 whole entries)", len(c.Batches), next)
			}
			continue
		}

		if taken != 2*indexRowsPerScan || expected != 4*indexRowsPerScan*size || reads != indexRowsPerScan/2-1 {
			t.Fatalf("%d reads fetched %d entries and passed %d bytes to BeforeRead, want %d, %d and %d",
				reads+1, taken, expected, indexRowsPerScan/2, 2*indexRowsPerScan, 4*indexRowsPerScan*size)
		}
		return
	}
}

func TestReadPrefetchesEntriesExceptAtLogEnd(t *testing.T) {
	w := newFixture(t)
	for range 8 {
		w.applyRaftEntry(1, nonIdempotentBatch(5))
	}

	size := len(nonIdempotentBatch(5))
	for _, c := range []struct {
		name         string
		from         raftcore.Offset
		batches      int
		wantPrefetch bool
	}{
		{"backlog", 5, 4, true},
		{"single entry", 5, 1, false},
		{"end of the log", 20, 4, false},
	} {
		var read, prefetched, want []raftcore.Index
		source := func(i raftcore.Index) (raftcore.Position, []byte, error) {
			read = append(read, i)
			return w.readRaftEntry(i)
		}
		prefetch := func(first, last raftcore.Index) error {
			if len(read) > 0 {
				t.Errorf("%s: entries %v were read before the prefetch, want none", c.name, read)
			}
			prefetched = append(prefetched, first, last)
			return nil
		}

		_, err := Read(w.newStoreView(), testKeyPrefix, source, c.from, ReadOptions{
			MaxBytes: c.batches * size,
			Prefetch: prefetch,
		})
		if err != nil || len(read) != c.batches {
			t.Fatalf("%s: read entries %v with error %v, want %d entries", c.name, read, err, c.batches)
		}
		if c.wantPrefetch {
			want = []raftcore.Index{read[0], read[len(read)-1]}
		}
		if !slices.Equal(prefetched, want) {
			t.Errorf("%s: prefetched the range %v, want %v", c.name, prefetched, want)
		}
	}
}

func TestReadReturnsAppendTimesOnRequest(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1_700_000_000_999, nonIdempotentBatch(1), nonIdempotentBatch(2))
	w.applyRaftEntry(4_200_000_001_000, nonIdempotentBatch(3)) // in the year 2103
	v := w.newStoreView()
	c, err := Read(v, testKeyPrefix, w.readRaftEntry, 0, ReadOptions{MaxBytes: math.MaxInt, WithAppendTimes: true})
	if err = errors.Join(err, v.Close()); err != nil || len(c.Batches) != 3 {
		t.Fatalf("Read(WithAppendTimes) = %+v, %v, want 3 batches", c, err)
	}

	for i, want := range []uint32{1_700_000_000, 1_700_000_000, 4_200_000_001} {
		if info, err := recordbatch.Check(c.Batches[i]); err != nil || uint32(info.LeaderEpoch) != want {
			t.Errorf("Check(batch %d) = %+v, %v, want append time %d s in LeaderEpoch", i, info, err, want)
		}
	}
}
