package partition

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

func (w *fixture) publishLastEntry() {
	at := raftcore.Position{Index: w.lastRaftIndex, Term: w.raftTerm}
	if !w.forgetsEntry {
		w.machine.KeepEntry(&w.recent, at, w.raftEntryData[w.lastRaftIndex])
	}
	w.machine.Publish(&w.recent)
}

func (w *fixture) readRecent(from raftcore.Offset, opts *ReadOptions) (c Chunk, ok bool, err error) {
	var read RecentRead
	if ok = w.recent.BeginRead(&read, from, opts); ok {
		c, err = read.Finish()
	}
	return c, ok, err
}

// checkRecentRead compares a read from memory with that from the store, and reports whether there was one.
func (w *fixture) checkRecentRead(from raftcore.Offset, opts ReadOptions) bool {
	w.t.Helper()
	got, ok, gotErr := w.readRecent(from, &opts)
	if !ok {
		return false
	}

	want, wantErr := w.readFromStore(w.readRaftEntry, from, opts)
	if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
		w.t.Fatalf("Recent.Read(%d, %+v) = %+v, %v; the store has %+v, %v", from, opts, got, gotErr, want, wantErr)
	}
	return true
}

// checkLastRecordsInRecent runs after every entry of a fixture, so it also covers compaction and tiering.
func (w *fixture) checkLastRecordsInRecent() {
	w.t.Helper()
	_, high := w.machine.Bounds()
	for _, from := range []raftcore.Offset{high - 3, high - 1} {
		w.checkRecentRead(from, ReadOptions{MaxBytes: 1, WithAppendTimes: true})
		w.checkRecentRead(from, ReadOptions{MaxBytes: 1 << 20, ReadCommitted: true, WithTransactionMarkers: true})
	}
}

func TestRecentMatchesStore(t *testing.T) {
	servedReads := 0
	rapid.Check(t, func(t *rapid.T) {
		l := newRandomLog(t)
		for range rapid.IntRange(1, 40).Draw(t, "entries") {
			l.forgetsEntry = l.isRare("entry without readers")
			l.applyRandomEntry()
			_, high := l.machine.Bounds()
			if l.isRare("sweep") {
				l.recent.DropBefore(high - 4)
			}

			entries := map[raftcore.Index][]byte{}
			for i, data := range l.raftEntryData {
				entries[i] = bytes.Clone(data)
			}

			opts := l.drawReadOptions()
			for from := max(-1, high-30); from <= high+1; from++ {
				if l.checkRecentRead(from, opts) && from < high {
					servedReads++
				}
			}
			if !reflect.DeepEqual(entries, l.raftEntryData) {
				t.Fatalf("a read with %+v has modified a shared entry", opts)
			}
		}
	})

	if servedReads < 1000 {
		t.Errorf("only %d reads of records were served from memory, want at least 1000", servedReads)
	}
}

// applyStamped applies an entry with the batches, which are stamped from the given offset on.
func (w *fixture) applyStamped(next raftcore.Offset, batches ...[]byte) {
	var payloads [][]byte
	for _, b := range batches {
		c := NewAppend(b, AppendOptions{})
		payloads = append(payloads, c.AppendTo(nil))
		next = c.Stamp(payloads[len(payloads)-1], next, w.raftTerm)
	}
	w.applyRaftEntry(1, payloads...)
}

func batchOfBytes(valueBytes int) []byte {
	b, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: make([]byte, valueBytes)}})
	if err != nil {
		panic(err)
	}
	return b
}

func TestRecentSharesOnlyCorrectlyStampedBatches(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.LatestSupportedVersion)
	w.applyStamped(0, nonIdempotentBatch(2), nonIdempotentBatch(1))
	w.applyStamped(7, nonIdempotentBatch(1))
	w.applyStamped(4, batchOfBytes(100), batchOfBytes(50<<10))

	for from, want := range map[raftcore.Offset]bool{0: true, 2: true, 3: false, 4: false, 5: true} {
		first, _, _ := w.readRecent(from, &ReadOptions{MaxBytes: 1})
		second, _, _ := w.readRecent(from, &ReadOptions{MaxBytes: 1})
		if got := &first.Batches[0][0] == &second.Batches[0][0]; got != want {
			t.Errorf("two reads from offset %d share their batch: %v, want %v", from, got, want)
		}
	}
}
