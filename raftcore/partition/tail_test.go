package partition

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func (w *fixture) tail() *Tail {
	return w.machine.Tail(raftcore.Position{Index: w.lastRaftIndex, Term: w.raftTerm}, w.raftEntryData[w.lastRaftIndex])
}

// checkTailMatchesStore compares reads from the Tail with reads from the store. The fixture calls
// it after every entry, so it covers transactions, compaction and retention.
func (w *fixture) checkTailMatchesStore() {
	w.t.Helper()
	tail := w.tail()
	if tail == nil {
		return
	}

	v := w.newStoreView()
	for _, from := range []raftcore.Offset{tail.row.firstOffset, tail.row.endOffset() - 1} {
		for _, opts := range []ReadOptions{
			{MaxBytes: 1, WithAppendTimes: true},
			{MaxBytes: 1 << 20, ReadCommitted: true, WithTransactionMarkers: true},
		} {
			if !tail.CanRead(from, &opts) {
				continue
			}

			got, gotErr := tail.Read(from, &opts)
			want, wantErr := Read(v, testKeyPrefix, w.readRaftEntry, from, opts)
			if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
				w.t.Fatalf("Tail.Read(%d, %+v) = %+v, %v; the store has %+v, %v",
					from, opts, got, gotErr, want, wantErr)
			}
		}
	}

	if err := v.Close(); err != nil {
		w.t.Fatalf("Close: %v", err)
	}
}

func TestTailCoversOnlyLastEntry(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, nonIdempotentBatch(2))
	w.applyRaftEntry(1, nonIdempotentBatch(1), nonIdempotentBatch(2))

	for from, want := range []bool{false, false, true, true, true, false} {
		if got := w.tail().CanRead(raftcore.Offset(from), new(ReadOptions)); got != want {
			t.Errorf("CanRead(%d) = %v, want %v", from, got, want)
		}
	}

	w.applyRaftEntry(1, []byte("not a batch"))
	if tail := w.tail(); tail != nil {
		t.Errorf("Tail of an entry without records = %+v, want nil", tail)
	}
}
