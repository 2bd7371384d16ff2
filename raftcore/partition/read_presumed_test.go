package partition

import (
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// consecutiveFrom returns a ConsecutiveSource that reads the fixture's entries from src.
func (w *fixture) consecutiveFrom(src EntrySource) ConsecutiveSource {
	return func(first raftcore.Index, countMax, bytesMax int, _ func() bool) (store.ConsecutiveEntries, error) {
		c := store.ConsecutiveEntries{First: first}
		for i := first; len(c.Entries) < countMax; i++ {
			stored, ok := w.raftEntryData[i]
			if bytesMax -= len(stored); !ok || bytesMax < 0 {
				break
			}

			at, data, err := src(i)
			if c.NextErr = err; err != nil {
				break
			}
			c.Entries = append(c.Entries, store.EntryData{Term: at.Term, Data: data})
		}
		return c, nil
	}
}

func (w *fixture) applyConsecutiveEntry(payloads ...[]byte) {
	w.lastRaftIndex--
	w.applyRaftEntry(1, payloads...)
}

func TestPresumedReadMatchesReadByRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newRandomLog(t)
		for range rapid.IntRange(1, 40).Draw(t, "entries") {
			l.applyRandomEntry()
		}

		opts := l.drawReadOptions()
		opts.IndexRowsPerScan = rapid.IntRange(2, 5).Draw(t, "rows per scan")

		for from, high := l.machine.Bounds(); from < high; from++ {
			isLoaded := map[raftcore.Index]bool{}
			source := func(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
				if isLoaded[i] {
					t.Fatalf("a read from offset %d has loaded entry %d twice", from, i)
				}
				isLoaded[i] = true
				return l.readRaftEntry(i)
			}

			presuming := opts
			presuming.Consecutive = l.consecutiveFrom(source)
			got, gotErr := l.readFromStore(source, from, presuming)
			want, wantErr := l.readFromStore(l.readRaftEntry, from, opts)
			if err := errors.Join(gotErr, wantErr); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("Read(%d, %+v) = %+v, want %+v (error %v)", from, opts, got, want, err)
			}
		}
	})
}

func TestReadOfSmallEntriesVisitsFewRows(t *testing.T) {
	w := newFixture(t)
	batch := batchOfBytes(1000)
	for range 1200 {
		w.applyConsecutiveEntry(batch)
	}

	v := &scanCountingView{View: w.newStoreView()}
	opts := ReadOptions{MaxBytes: 1000 * len(batch), Consecutive: w.consecutiveFrom(w.readRaftEntry)}
	c, err := Read(v, testKeyPrefix, w.readRaftEntry, 10, opts)
	if err != nil || len(c.Batches) != 1000 || c.Next != 1010 || v.scans != 2 || v.keys > 20 {
		t.Errorf("Read() = %d batches up to offset %d, %v, in %d scans of %d rows; want 1000 up to 1010 in 2 of 20",
			len(c.Batches), c.Next, err, v.scans, v.keys)
	}
}

// The duplicate has the size of the batch after it, so a row with the presumed offset and position exists.
func TestPresumedReadOmitsDuplicate(t *testing.T) {
	w := newFixture(t)
	for _, sequence := range []int32{0, 1, 2, 2, 3, 4, 5, 6} {
		w.applyConsecutiveEntry(producerBatch(7, sequence, 1))
	}

	for entries := 2; entries < 8; entries++ {
		opts := ReadOptions{MaxBytes: entries * len(w.raftEntryData[w.lastRaftIndex]), IndexRowsPerScan: 2}
		want := mustReadResult(w.readFromStore(w.readRaftEntry, 0, opts))
		opts.Consecutive = w.consecutiveFrom(w.readRaftEntry)
		if got := mustReadResult(w.readFromStore(w.readRaftEntry, 0, opts)); !reflect.DeepEqual(got, want) {
			t.Errorf("a read of %d entries = %+v, want %+v", entries, got, want)
		}
	}
}

func TestUnreadableEntryFailsReadOnlyIfItHasRecords(t *testing.T) {
	w := newFixture(t)
	for _, sequence := range []int32{0, 1, 1, 2, 3} {
		w.applyConsecutiveEntry(producerBatch(7, sequence, 1))
	}

	errUnreadable := errors.New("unreadable")
	for bad, want := range map[raftcore.Index]error{w.lastRaftIndex - 2: nil, w.lastRaftIndex - 1: errUnreadable} {
		hasFailed := false
		source := func(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
			if i == bad && !hasFailed {
				hasFailed = true
				return raftcore.Position{}, nil, errUnreadable
			}
			return w.readRaftEntry(i)
		}

		opts := ReadOptions{MaxBytes: 1 << 20, IndexRowsPerScan: 2, Consecutive: w.consecutiveFrom(source)}
		c, err := w.readFromStore(source, 0, opts)
		if !hasFailed || !errors.Is(err, want) || err == nil && len(c.Batches) != 4 {
			t.Errorf("Read() with a bad entry %d = %d batches, %v, want the error %v", bad, len(c.Batches), err, want)
		}
	}
}
