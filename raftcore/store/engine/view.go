package engine

import (
	"bytes"
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// journaledView reads keys and small values from the index, and large values from the journal
// and the sealed files.
type journaledView struct {
	index        *indexView
	kv           *JournaledKV
	segmentPin   *journal.SegmentPin
	scanValueBuf []byte                  // reused by Scan for values read from the journal
	budgeted     *journal.BudgetedReader // set by SetDiskPriority

	// prefetchedSpans holds the results of the latest prefetch by key, so that AppendValue need not
	// search the index again. They stay valid because a view never changes.
	prefetchedSpans map[string]journal.ValueSpan
	prefetchEnd     []byte // end of the key range of the latest prefetch
	prefetchBytes   int    // its limit
	window          sealedWindow
	unpinner        *journalUnpinner // set by Unpin
}

var (
	_ store.FirstOrLastKeyFinder = (*journaledView)(nil)
	_ store.Prefetcher           = (*journaledView)(nil)
	_ store.SpaceRetainingView   = (*journaledView)(nil)
	_ store.ValueAppender        = (*journaledView)(nil)
)

// Get implements View.
func (v *journaledView) Get(key []byte) ([]byte, error) {
	value, err := v.index.Get(key)
	if err != nil {
		return nil, err
	}
	if s, ok := journal.ParsePointer(value); ok {
		return v.readJournalValue(nil, key, s, nil)
	}
	return value, nil
}

// AppendValue implements ValueAppender.
func (v *journaledView) AppendValue(dst, key []byte) ([]byte, error) {
	if s, ok := v.prefetchedSpans[string(key)]; ok {
		// A prefetch covers only a part of what its caller wants.
		if value, ok := v.readSealedAhead(key, s, nil, v.prefetchBytes); ok {
			return append(dst, value...), nil
		}
		return v.readJournalValue(dst, key, s, v.prefetchEnd)
	}

	value, err := v.index.Get(key)
	if err != nil {
		return dst, err
	}
	if s, ok := journal.ParsePointer(value); ok {
		return v.readJournalValue(dst, key, s, nil)
	}
	return append(dst, value...), nil
}

// Scan implements View.
func (v *journaledView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	readAheadEnd := hi
	if reverse {
		readAheadEnd = nil
	}

	var fault error
	err := v.index.Scan(lo, hi, reverse, func(key, value []byte) bool {
		if bytes.HasPrefix(key, replayPositionKey) {
			return true
		}

		s, isPointer := journal.ParsePointer(value)
		if isPointer && !reverse {
			if loaded, ok := v.readSealedAhead(key, s, hi, readAheadBytesMax); ok {
				v.scanValueBuf = append(v.scanValueBuf[:0], loaded...)
				return f(key, v.scanValueBuf)
			}
		}
		if isPointer {
			v.scanValueBuf, fault = v.readJournalValue(v.scanValueBuf[:0], key, s, readAheadEnd)
			if fault != nil {
				return false
			}
			value = v.scanValueBuf
		}

		return f(key, value)
	})
	return errors.Join(err, fault)
}

// Prefetch implements Prefetcher. A background view loads the values only after a cache miss, and
// within its budget.
func (v *journaledView) Prefetch(lo, hi []byte, bytesMax int) error {
	v.prefetchedSpans = map[string]journal.ValueSpan{}
	v.prefetchEnd, v.prefetchBytes = hi, bytesMax

	var adjacent journal.ValueSpan // values that one request loads
	load := func() {
		if v.budgeted == nil && adjacent.Length > 0 {
			v.kv.journal.Prefetch(adjacent)
		}
	}
	defer load()

	return v.index.Scan(lo, hi, false, func(key, value []byte) bool {
		if s, ok := journal.ParsePointer(value); ok {
			if s.Position != adjacent.Position+journal.Position(adjacent.Length) {
				load()
				adjacent = journal.ValueSpan{Position: s.Position}
			}

			adjacent.Length += s.Length
			v.prefetchedSpans[string(key)] = s
			bytesMax -= int(s.Length)
		}
		return bytesMax > 0
	})
}

// readJournalValue appends the value of key to dst. A background view may read ahead up to the key hi.
func (v *journaledView) readJournalValue(dst, key []byte, s journal.ValueSpan, hi []byte) ([]byte, error) {
	var err error
	if v.budgeted != nil {
		dst, err = v.budgeted.ReadValueInto(dst, s, v.spansBetween(key, hi))
	} else {
		dst, err = v.kv.journal.ReadValueInto(dst, s)
	}
	return dst, v.kv.reportIfCorrupt(key, s, err)
}

func (v *journaledView) readUnverified(dst []byte, s journal.ValueSpan, offset int) error {
	if v.budgeted != nil {
		return v.budgeted.ReadUnverified(dst, s, offset)
	}
	return v.kv.journal.ReadUnverified(dst, s, offset)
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
	v.kv.journal.Unpin(v.segmentPin)
	v.scanValueBuf = nil
	v.window.release()
	return v.index.Close()
}
