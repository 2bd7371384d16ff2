package partition

import (
	"bytes"
	"compress/gzip"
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

// batchWithTimestamps encodes a batch with one record for each timestamp.
func batchWithTimestamps(millis ...int64) []byte {
	records := make([]recordbatch.Record, len(millis))
	for i, at := range millis {
		records[i].TimestampMillis = at
	}

	b, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		panic(err)
	}
	return b
}

// gzipBatch compresses the records of a batch with gzip.
func gzipBatch(b []byte) []byte {
	out := bytes.NewBuffer(bytes.Clone(b[:recordbatch.HeaderBytes]))
	z := gzip.NewWriter(out)
	if _, err := z.Write(b[recordbatch.HeaderBytes:]); err != nil {
		panic(err)
	}
	if err := z.Close(); err != nil {
		panic(err)
	}

	b = out.Bytes()
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	b[22] = 1
	recordbatch.SetProducer(b, recordbatch.None) // recomputes the checksum
	return b
}

// applyNextTimeIndexBackfill applies the next command that adds old records to the time index. It
// returns false if the time index is already complete.
func (w *fixture) applyNextTimeIndexBackfill(shouldStop func() bool) bool {
	w.t.Helper()
	v := w.newStoreView()
	sum, ok, err := NextTimeIndexBackfill(v, testKeyPrefix, w.readRaftEntry, shouldStop)
	if err = errors.Join(err, v.Close()); err != nil {
		w.t.Fatalf("NextTimeIndexBackfill: %v", err)
	}

	if ok {
		if o := w.applyRaftEntry(0, sum.Command().appendLegacy(nil))[0]; o.Verdict != raftcore.Accepted {
			w.t.Fatalf("Apply(time index backfill %+v) = %+v, want Accepted", sum, o)
		}
	}
	return ok
}

// withView calls query with a new view and then closes the view.
func withView[T any](w *fixture, query func(store.View) (T, bool, error)) (T, bool, error) {
	w.t.Helper()
	v := w.newStoreView()
	result, ok, err := query(v)
	return result, ok, errors.Join(err, v.Close())
}

func (w *fixture) findByTimestamp(millis int64) (Timed, bool, error) {
	return withView(w, func(v store.View) (Timed, bool, error) {
		return FindByTimestamp(v, testKeyPrefix, w.readRaftEntry, nil, millis)
	})
}

func (w *fixture) findMaxTimestamp() (Timed, bool, error) {
	return withView(w, func(v store.View) (Timed, bool, error) {
		return FindMaxTimestamp(v, testKeyPrefix, w.readRaftEntry, nil)
	})
}

// deleteRecordsBefore deletes the records before an arbitrary offset, as DeleteRecords does.
func (w *fixture) deleteRecordsBefore(to raftcore.Offset) {
	w.t.Helper()
	trunc, ok, err := withView(w, func(v store.View) (Truncation, bool, error) {
		return NewTruncationToOffset(v, testKeyPrefix, to)
	})
	if err != nil {
		w.t.Fatalf("NewTruncationToOffset(%d): %v", to, err)
	}

	if ok {
		if o := w.applyRaftEntry(0, trunc.Command().appendLegacy(nil))[0]; o.Verdict != raftcore.Accepted ||
			o.Offset != to {
			w.t.Fatalf("Apply(truncation %+v) = %+v, want Accepted at offset %d", trunc, o, to)
		}
	}
}

func TestTimeSearchIgnoresDeletedTimestamp(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{BlockRows: 4}, raftcore.Version4)
	w.applyRaftEntry(1, batchWithTimestamps(10, 4_000_000_000_000, 11))
	for i := range int64(20) {
		w.applyRaftEntry(1, batchWithTimestamps(20+i))
	}

	for _, c := range []struct{ millis, offset, found int64 }{
		{math.MinInt64, 0, 10}, {10, 0, 10}, {11, 1, 4_000_000_000_000}, {4_000_000_000_001, -1, 0},
	} {
		got, ok, err := w.findByTimestamp(c.millis)
		if err != nil || ok != (c.offset >= 0) || ok && got != (Timed{raftcore.Offset(c.offset), c.found, 3}) {
			t.Errorf("FindByTimestamp(%d) = %+v, %v, %v, want offset %d (-1: not found), time %d and epoch 3",
				c.millis, got, ok, err, c.offset, c.found)
		}
	}

	// Deletes the record with the far-future timestamp but keeps its offset index row.
	w.deleteRecordsBefore(2)
	if got, ok, err := w.findByTimestamp(12); err != nil || !ok || got != (Timed{3, 20, 3}) {
		t.Errorf("FindByTimestamp(12) after deleting the far-future record = %+v, %v, %v, want offset 3, "+
			"time 20 and epoch 3", got, ok, err)
	}
	if got, ok, err := w.findMaxTimestamp(); err != nil || !ok || got != (Timed{22, 39, 3}) {
		t.Errorf("FindMaxTimestamp() after deleting the far-future record = %+v, %v, %v, want offset 22, "+
			"time 39 and epoch 3", got, ok, err)
	}
}

// modelRecord is a record's timestamp and term in the reference model.
type modelRecord struct {
	timestampMillis int64
	term            uint64
}

// Searching by timestamp or by Raft term must give the same result as a linear scan. The test
// writes records with random timestamps, some compressed, between random upgrades, truncations and
// restarts.
func TestTimeAndEpochSearchMatchLinearScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixtureWithConfig(t, Limits{BlockRows: rapid.IntRange(1, 4).Draw(t, "rows of a block")},
			raftcore.Version2)
		var all []modelRecord // every record ever written, indexed by offset
		times := rapid.Int64Range(-2, 12)

		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				w.clusterVersion = min(w.clusterVersion+1, raftcore.Version4)
			case 1:
				w.reopenStateMachine()
			case 2:
				w.raftTerm += rapid.Uint64Range(1, 3).Draw(t, "elections")
			case 3:
				start, _ := w.machine.Bounds()
				to := rapid.IntRange(int(start), len(all)).Draw(t, "delete before")
				if w.machine.state.clusterVersion >= raftcore.Version4 {
					w.deleteRecordsBefore(raftcore.Offset(to))
				}
			default:
				var payloads [][]byte
				for range rapid.IntRange(1, 3).Draw(t, "batches") {
					millis := rapid.SliceOfN(times, 1, 4).Draw(t, "times")
					for _, at := range millis {
						all = append(all, modelRecord{at, w.raftTerm})
					}
					payloads = append(payloads, batchWithTimestamps(millis...))
					if w.clusterVersion >= raftcore.Version4 && rapid.Bool().Draw(t, "compressed") {
						payloads[len(payloads)-1] = gzipBatch(payloads[len(payloads)-1])
					}
				}
				w.applyRaftEntry(0, payloads...)
			}

			if rapid.Bool().Draw(t, "sum up") && w.machine.state.clusterVersion >= raftcore.Version4 {
				rows := rapid.IntRange(1, 3).Draw(t, "rows")
				w.applyNextTimeIndexBackfill(func() bool {
					rows--
					return rows <= 0
				})
			}

			checkTimeAndEpochSearches(t, w, all, times.Draw(t, "since"),
				rapid.Uint64Range(0, w.raftTerm).Draw(t, "term"))
		}

		w.clusterVersion = raftcore.Version4
		w.applyRaftEntry(0)
		for w.applyNextTimeIndexBackfill(func() bool { return false }) {
		}

		if _, _, err := w.findMaxTimestamp(); err != nil {
			t.Fatalf("FindMaxTimestamp() after a complete backfill = %v, want nil", err)
		}
		checkTimeAndEpochSearches(t, w, all, times.Draw(t, "since"), w.raftTerm)
	})
}

// checkTimeAndEpochSearches compares the results of FindByTimestamp, FindMaxTimestamp and
// LeaderEpochEndOffset with a linear scan of the expected records.
func checkTimeAndEpochSearches(t *rapid.T, w *fixture, all []modelRecord, millis int64, term uint64) {
	start, high := w.machine.Bounds()
	kept := all[start:]
	want := slices.IndexFunc(kept, func(r modelRecord) bool { return r.timestampMillis >= millis })
	got, ok, err := w.findByTimestamp(millis)
	checkSearchResult(t, "since", start, kept, want, got, ok, err)
	want = -1

	for i, r := range kept {
		if want < 0 || r.timestampMillis > kept[want].timestampMillis {
			want = i
		}
	}

	got, ok, err = w.findMaxTimestamp()
	checkSearchResult(t, "latest", start, kept, want, got, ok, err)
	last := uint64(0)
	end := high
	if i := slices.IndexFunc(kept, func(r modelRecord) bool { return r.term > term }); i >= 0 {
		end = start + raftcore.Offset(i)
	}
	if end > start {
		last = all[end-1].term
	}

	v := w.newStoreView()
	gotLast, gotEnd, err := LeaderEpochEndOffset(v, testKeyPrefix, w.readRaftEntry, term)
	if err = errors.Join(err, v.Close()); err != nil || gotLast != last || gotEnd != end {
		t.Fatalf("LeaderEpochEndOffset(%d) = epoch %d, offset %d, %v, want %d, %d",
			term, gotLast, gotEnd, err, last, end)
	}
}

func checkSearchResult(
	t *rapid.T, what string, start raftcore.Offset, kept []modelRecord, want int, got Timed, ok bool, err error,
) {
	if errors.Is(err, ErrTimeIndexIncomplete) {
		return // Not a failure: the time index is completed only at the end of the test.
	}

	if err != nil || ok != (want >= 0) ||
		ok && got != (Timed{start + raftcore.Offset(want), kept[want].timestampMillis, int32(kept[want].term)}) {
		t.Fatalf(
			"timestamp search (%s) = %+v, %v, %v, want element %d (-1: not found) of %v, which starts at offset %d",
			what, got, ok, err, want, kept, start)
	}
}

func TestTimeSearchFailsUntilIndexBackfilled(t *testing.T) {
	w := newFixture(t)
	for i := range int64(6) {
		w.applyRaftEntry(1, batchWithTimestamps(i))
	}

	w.clusterVersion = raftcore.Version4
	w.applyRaftEntry(1, batchWithTimestamps(100))
	if _, _, err := w.findByTimestamp(2); !errors.Is(err, ErrTimeIndexIncomplete) {
		t.Fatalf("FindByTimestamp(2) before the backfill = %v, want ErrTimeIndexIncomplete", err)
	}

	left := 3
	w.applyNextTimeIndexBackfill(func() bool {
		left--
		return left <= 0
	})
	if got, ok, err := w.findByTimestamp(2); err != nil || !ok || got.Offset != 2 {
		t.Fatalf("FindByTimestamp(2) after a partial backfill = %+v, %v, %v, want offset 2", got, ok, err)
	}
	if _, _, err := w.findByTimestamp(3); !errors.Is(err, ErrTimeIndexIncomplete) {
		t.Fatalf("FindByTimestamp(3) beyond the backfilled range = %v, want ErrTimeIndexIncomplete", err)
	}

	w.reopenStateMachine()
	if !w.applyNextTimeIndexBackfill(func() bool { return false }) ||
		w.applyNextTimeIndexBackfill(func() bool { return false }) {
		t.Fatal("finishing the time index backfill took zero or several commands, want exactly 1")
	}
	if got, ok, err := w.findMaxTimestamp(); err != nil || !ok || got.Offset != 6 {
		t.Fatalf("FindMaxTimestamp() after the backfill = %+v, %v, %v, want offset 6", got, ok, err)
	}
}

func TestInvalidTimeIndexBackfillRejected(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version4)
	w.applyRaftEntry(1, batchWithTimestamps(1), batchWithTimestamps(2))
	w.applyRaftEntry(1, batchWithTimestamps(3))
	w.deleteRecordsBefore(2)
	expectOutcomes(t,
		w.applyRaftEntry(1, TimeIndexBackfill{EndOffset: 9, MaxTimestamp: 5}.Command().appendLegacy(nil),
			TimeIndexBackfill{EndOffset: 2, MaxTimestamp: 5}.Command().appendLegacy(nil),
			TimeIndexBackfill{EndOffset: -1}.Command().appendLegacy(nil)),
		"invalid -1", "duplicate 2", "invalid -1")

	n := 0
	err := w.newStoreView().Scan(timeIndexBlockKey(testKeyPrefix, 0), timeIndexBlockKey(testKeyPrefix, -1), false,
		func(_, _ []byte) bool {
			n++
			return true
		})
	if err != nil || n > 0 {
		t.Errorf("time index scan after rejected backfills = %d blocks, %v, want 0", n, err)
	}

	early := newFixtureWithConfig(t, Limits{}, raftcore.Version3)
	early.applyRaftEntry(1, batchWithTimestamps(1))
	expectOutcomes(t,
		early.applyRaftEntry(1, TimeIndexBackfill{EndOffset: 1, MaxTimestamp: 5}.Command().appendLegacy(nil)),
		"invalid -1")
}
