package store

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// A value in the journal is corrupt, so the measurement would fail if it read the values.
func TestSnapshotSizeReadsNoValues(t *testing.T) {
	r := newJournaledFixture(t, 1)
	l := createLogForSnapshot(t, r.kv, 31, 21, 1, 10_000)

	v := viewOf(t, r.kv)
	pointer, err := v.(*journaledView).index.Get(l.entryKeyAt(5))
	must(t, err)
	span, _ := journal.ParsePointer(pointer)
	must(t, r.fs.FlipBit(journal.SegmentFileName(span.Position.Segment()), 50_000, 3))

	s, err := OpenSnapshot(v, testGroup)
	must(t, err)
	if size, err := s.Size(); err != nil || size.Partial || size.Bytes < 200_000 || size.Bytes > 204_000 {
		t.Errorf("Snapshot.Size() = %+v, %v, want the 20 applied entries of 10 kB", size, err)
	}
	if size, err := l.Size(); err != nil || size.Partial || size.Bytes < 300_000 || size.Bytes > 304_000 {
		t.Errorf("Log.Size() = %+v, %v, want all 30 entries of 10 kB", size, err)
	}
	if _, _, _, err := s.ReadChunk(SnapshotCursor{}, 1<<20); !errors.Is(err, ErrDamaged) {
		t.Errorf("ReadChunk() = %v, want ErrDamaged", err)
	}
	must(t, errors.Join(v.Close(), r.kv.Close()))
}

func TestLogSizeStopsAtScanLimit(t *testing.T) {
	l := createLogForSnapshot(t, NewMem(), 21, 21, 1, sizeScanBytesMax/8)
	if size, err := l.Size(); err != nil || !size.Partial || size.Bytes > 2*sizeScanBytesMax {
		t.Errorf("Size() = %+v, %v, want a partial result near %d bytes", size, err, sizeScanBytesMax)
	}
}

func TestLogSizeCountsReplacedData(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	createLogForSnapshot(t, kv, 31, 21, 1, 10_000)
	PutReplacementReplica(b, testGroup, 10)
	must(t, kv.Commit(b, true))

	if size, err := openLog(t, kv, 0).Size(); err != nil || size.Bytes < 300_000 {
		t.Errorf("Size() = %+v, %v, want the replaced replica's 30 entries of 10 kB", size, err)
	}
}
