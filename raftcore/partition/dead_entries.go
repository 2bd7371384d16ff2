package partition

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// RangesWithoutUncompactedRecords returns the parts of r to which the offset index does not refer,
// last part first. The partition needs no entry in them except its packs. It omits the
// entries that are already deletable. r must not extend past the applied index of v.
//
// The result depends only on v, so the method may run concurrently with Apply.
func (m *StateMachine) RangesWithoutUncompactedRecords(v store.View, r store.IndexRange) ([]store.IndexRange, error) {
	state, err := loadPartitionState(v, m.keyPrefix)
	if err != nil {
		return nil, err
	}

	r.First = max(r.First, state.lastDeletableRaftIndex+1)
	var ranges []store.IndexRange
	addFrom := func(first raftcore.Index) {
		if first < r.End {
			ranges = append(ranges, store.IndexRange{First: first, End: r.End})
		}
	}

	// The entries will be deleted, so make sure that no row is missing from the index.
	nextOffset := state.highWatermark
	reachedStart := false
	var rowErr error

	err = v.Scan(indexRowKey(m.keyPrefix, 0), indexRowKey(m.keyPrefix, -1), true, func(key, value []byte) bool {
		var row offsetIndexRow
		row, rowErr = decodeIndexRow(m.keyPrefix, key, value)
		if rowErr != nil || row.endOffset() != nextOffset {
			return false
		}

		nextOffset = row.firstOffset
		reachedStart = row.raftIndex < r.First
		if !reachedStart {
			addFrom(row.raftIndex + 1)
			r.End = min(r.End, row.raftIndex)
		}
		return !reachedStart
	})
	if err := errors.Join(err, rowErr); err != nil {
		return nil, fmt.Errorf("partition: read the offset index: %w", err)
	}
	if !reachedStart && nextOffset > state.firstIndexedOffset() {
		return nil, corruptErrorf("the offset index has no entry that ends at offset %d", nextOffset)
	}

	addFrom(r.First)
	return ranges, nil
}
