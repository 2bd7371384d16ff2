package compaction

import (
	"fmt"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// recordFilter removes superseded records and expired tombstones from batches.
type recordFilter struct {
	keys                           *keyMap
	logStart, expiredTombstonesEnd raftcore.Offset
}

// filteredBatch is what remains of a batch after compaction has removed records. Its Data is nil if
// no record remains.
type filteredBatch struct {
	partition.StoredBatch
	uncompressedBytes    int
	firstTombstoneOffset raftcore.Offset // offset of the first kept tombstone, or partition.NoTombstone
	// Offset after the last tombstone that was removed because it expired, or 0.
	removedTombstonesEnd raftcore.Offset
	removedRecordCount   int
}

// hasUserRecords reports whether b holds records that compaction may keep. Transaction markers and
// aborted batches do not.
func hasUserRecords(b *partition.StoredBatch) bool { return !b.Info.Control && !b.IsAborted }

// apply returns the batch b without the records that compaction removes. If b loses no record, its
// records are not re-encoded. apply also clears the transactional flag of a committed transaction's
// batch, because compaction removes that transaction's commit marker.
func (f *recordFilter) apply(b *partition.StoredBatch) (filteredBatch, error) {
	if !hasUserRecords(b) {
		return filteredBatch{}, nil
	}

	if b.Info.Transactional {
		if _, err := recordbatch.CheckStored(b.Data); err != nil {
			return filteredBatch{}, wrapBatchError(b, err)
		}
		recordbatch.SetTransactional(b.Data, false)
		b.Info.Transactional = false
	}

	out := filteredBatch{StoredBatch: *b, firstTombstoneOffset: partition.NoTombstone}
	plain, err := decompressBatch(b)
	if err == nil {
		plain, err = recordbatch.Filter(plain, func(r recordbatch.KeyedRecord) bool {
			return f.shouldKeepRecord(r, &out)
		})
	}

	out.uncompressedBytes = len(plain)
	switch {
	case err != nil || out.removedRecordCount == 0:
	case plain == nil:
		out.Data = nil
	default:
		out.Data, err = recordbatch.CompressLarge(plain, recordbatch.Codec(b.Info.Compression))
		if err == nil {
			out.Info, err = recordbatch.ParseStoredHeader(out.Data)
		}
	}

	return out, wrapBatchError(b, err)
}

// shouldKeepRecord reports whether r survives compaction. It also updates the tombstone offsets and
// the count of removed records in out.
func (f *recordFilter) shouldKeepRecord(r recordbatch.KeyedRecord, out *filteredBatch) bool {
	switch offset := raftcore.Offset(r.Offset); {
	case offset < f.logStart, r.Key != nil && f.keys.hasLaterOffset(r.Key, offset):
	case r.IsTombstone && offset < f.expiredTombstonesEnd:
		out.removedTombstonesEnd = offset + 1
	case r.IsTombstone:
		out.firstTombstoneOffset = min(out.firstTombstoneOffset, offset)
		return true
	default:
		return true
	}

	out.removedRecordCount++
	return false
}

func decompressBatch(b *partition.StoredBatch) ([]byte, error) {
	if b.Info.Compression == 0 {
		return b.Data, nil
	}
	return recordbatch.InflateLarge(b.Data)
}

func wrapBatchError(b *partition.StoredBatch, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("compaction: cannot process the batch at offset %d: %w", b.Info.BaseOffset, err)
}
