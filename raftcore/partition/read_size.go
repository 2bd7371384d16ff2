package partition

import (
	"cmp"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// PredictRead returns the size of the batches that Read would return with markers, and a Chunk with
// only the bounds. It loads no Raft entry. The size is 0 unless the read is from a backlog, starts at a
// Raft entry, omits no batch, and fits opts.MaxBytes.
//
// The offset index counts a marker by the size of its command, so the size is exact only for a range
// without markers. To make up for the difference, at least as many bytes follow the range.
func PredictRead(v store.View, prefix []byte, from raftcore.Offset, opts ReadOptions) (Chunk, int, error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil {
		return Chunk{}, 0, err
	}

	var f readResultBuilder
	f.begin(&b, from, &opts)
	if from < max(b.logStart, b.firstIndexedOffset()) || from >= f.endOffset || b.compaction.Revision > 0 ||
		opts.ReadCommitted && from < b.transactions.abortedEndOffset {
		return f.result, 0, nil
	}

	first, err := indexRowAt(v, prefix, from, b.highWatermark)
	if err != nil || first.firstOffset != from {
		return f.result, 0, err
	}

	endBytes := b.totalBytesWritten
	if f.endOffset < b.highWatermark {
		unstable, err := indexRowAt(v, prefix, f.endOffset, b.highWatermark)
		if err != nil {
			return f.result, 0, err
		}
		endBytes = unstable.cumulativeBytesBefore
	}

	limit := first.cumulativeBytesBefore + uint64(opts.MaxBytes)
	if endBytes < limit+uint64(opts.MaxBytes) {
		return f.result, 0, nil
	}

	last, err := lastIndexRowWithin(v, prefix, first, b.highWatermark, limit)
	return f.result, int(last - first.cumulativeBytesBefore), err
}

// lastIndexRowWithin returns the largest position of a row from first on that does not exceed limit.
// Positions count all bytes that the partition has appended.
func lastIndexRowWithin(
	v store.View, prefix []byte, first offsetIndexRow, end raftcore.Offset, limit uint64,
) (position uint64, err error) {
	position = first.cumulativeBytesBefore
	scanErr := v.Scan(indexRowKey(prefix, first.endOffset()), indexRowKey(prefix, end), false,
		func(key, value []byte) bool {
			var r offsetIndexRow
			if r, err = decodeIndexRow(prefix, key, value); err != nil || r.cumulativeBytesBefore > limit {
				return false
			}
			position = max(position, r.cumulativeBytesBefore)
			return true
		})
	return position, cmp.Or(err, scanErr)
}
