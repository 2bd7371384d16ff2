package engine

import (
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// journaledView reads keys and small values from the index, and large values from the journal
// and the sealed files.
type journaledView struct {
	index      *indexView
	kv         *JournaledKV
	segmentPin *journal.SegmentPin
	scanMemory scanMemory
	budgeted   *journal.BudgetedReader // set by SetDiskPriority
	unpinner   *journalUnpinner        // set by Unpin
}

var (
	_ store.FirstOrLastKeyFinder = (*journaledView)(nil)
	_ store.SpaceRetainingView   = (*journaledView)(nil)
)

// Get implements View.
func (v *journaledView) Get(key []byte) ([]byte, error) {
	value, err := v.index.Get(key)
	if err != nil {
		return nil, err
	}
	if s, ok := journal.ParsePointer(value); ok {
		return v.readNeighbor(&neighbors{start: s.Position, buffer: make([]byte, s.Length)}, key, s, nil)
	}
	return value, nil
}

// readValueForMaintenance reads a journal value for a checksum scan or for garbage collection. Such
// reads do not influence whether later writes bypass the page cache.
func (v *journaledView) readValueForMaintenance(dst, key []byte, s journal.ValueSpan) ([]byte, error) {
	dst, err := v.kv.journal.ReadValueForMaintenance(dst, s)
	return dst, v.kv.reportIfCorrupt(key, s, err)
}

// RetainsDiskSpace implements SpaceRetainingView.
func (v *journaledView) RetainsDiskSpace() bool { return v.kv.journal.BlocksDeletion(v.segmentPin) }

// FirstOrLastKey implements FirstOrLastKeyFinder.
func (v *journaledView) FirstOrLastKey(lo, hi []byte, reverse bool) ([]byte, error) {
	return v.index.FirstOrLastKey(lo, hi, reverse)
}

// Close implements View.
func (v *journaledView) Close() error {
	v.releaseFiles()
	v.scanMemory.release()
	return v.index.Close()
}

// releaseFiles ends the view's access to the journal and the sealed files.
func (v *journaledView) releaseFiles() {
	if v.budgeted != nil {
		v.budgeted.Close()
	}
	v.kv.journal.Unpin(v.segmentPin)
}
