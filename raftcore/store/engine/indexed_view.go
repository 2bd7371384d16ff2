package engine

import (
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// runKeyScanBytes is what a sealed run counts towards the limit of MeasureRange. It includes the gap before it.
const runKeyScanBytes = 256

var _ store.IndexedView = (*journaledView)(nil)

// ScanSizes implements IndexedView.
func (v *journaledView) ScanSizes(lo, hi []byte, f func(key []byte, valueBytes int) bool) error {
	return v.index.Scan(lo, hi, false, func(key, value []byte) bool {
		if span, ok := journal.ParsePointer(value); ok {
			return f(key, int(span.Length))
		}
		return f(key, len(value))
	})
}

// MeasureRange implements IndexedView.
func (v *journaledView) MeasureRange(lo, hi []byte, scanBytesMax int) (size store.StoredSize, err error) {
	scannedBytes := 0
	addPlain := func(r runindex.Range) (bool, error) {
		err := v.index.plain.Scan(r.Lo, r.Hi, false, func(key, value []byte) bool {
			scannedBytes += len(key) + len(value)
			if span, ok := journal.ParsePointer(value); ok {
				size.Bytes += uint64(span.Length)
			}
			return scannedBytes < scanBytesMax
		})
		return scannedBytes < scanBytesMax, err
	}
	addRun := func(run runindex.Run) (bool, error) {
		size.Bytes += uint64(run.Bytes)
		scannedBytes += runKeyScanBytes
		return scannedBytes < scanBytesMax, nil
	}

	err = v.index.runs.Walk(runindex.Range{Lo: lo, Hi: hi}, false, runindex.Visitor{Plain: addPlain, Sealed: addRun})
	size.Bytes += uint64(scannedBytes)
	size.Partial = scannedBytes >= scanBytesMax
	return size, err
}

// ReadPart implements IndexedView.
func (v *journaledView) ReadPart(dst, key []byte, bytesBeforeEnd int) bool {
	pointer, err := v.index.Get(key)
	if err != nil {
		return false
	}

	span, ok := journal.ParsePointer(pointer)
	return ok && v.readUnverified(dst, span, int(span.Length)-bytesBeforeEnd, nil) == nil
}

// Unpin implements IndexedView.
func (v *journaledView) Unpin(prefix []byte) (store.View, error) {
	if v.unpinner == nil {
		v.unpinner = newJournalUnpinner(prefix)
	}
	return v.unpinner.step(v)
}

// SetDiskPriority implements IndexedView.
func (v *journaledView) SetDiskPriority(p diskbudget.Priority) {
	if v.budgeted != nil {
		v.budgeted.Close()
	}
	v.budgeted = v.kv.journal.NewBudgetedReader(v.kv.budget, p)

	// A consumer's view is open only briefly.
	if index, ok := v.index.plain.(IteratorReuser); ok && p == diskbudget.Consumer {
		index.ReuseIterators()
	}
}

// IteratorReuser is a View of the index whose scans cost less if it keeps their iterators until it is
// closed. It then keeps memory and files that the index has replaced, and is not safe for concurrent use.
type IteratorReuser interface {
	ReuseIterators()
}
