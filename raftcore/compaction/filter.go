package compaction

import (
	"fmt"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// recordFilter removes superseded records and expired tombstones from batches.
type recordFilter struct {
	keys                 *keyMap
	logStart, expiredEnd raftcore.Offset
}

// filteredBatch is what remains of a batch. Its Data is nil if no record survives.
type filteredBatch struct {
	partition.StoredBatch
	plainBytes     int
	firstTombstone raftcore.Offset // the first tombstone that is kept, or partition.NoTombstone
	purgedEnd      raftcore.Offset // the offset after the last expired tombstone, or 0
	removedRecords int
}

// hasRecords reports whether b is neither a transaction's marker nor aborted.
func hasRecords(b *partition.StoredBatch) bool { return !b.Info.Control && !b.IsAborted }

// apply returns the surviving records of b. A batch that loses no record is not encoded again. The
// batch of a committed transaction becomes an ordinary batch, because its marker is removed.
func (f *recordFilter) apply(b *partition.StoredBatch) (filteredBatch, error) {
	if !hasRecords(b) {
		return filteredBatch{}, nil
	}
	if b.Info.Transactional {
		if _, err := recordbatch.CheckStored(b.Data); err != nil {
			return filteredBatch{}, batchError(b, err)
		}
		recordbatch.SetTransactional(b.Data, false)
		b.Info.Transactional = false
	}
	out := filteredBatch{StoredBatch: *b, firstTombstone: partition.NoTombstone}
	plain, err := decompressed(b)
	if err == nil {
		plain, err = recordbatch.Filter(plain, func(r recordbatch.KeyedRecord) bool { return f.keeps(r, &out) })
	}
	switch out.plainBytes = len(plain); {
	case err != nil || out.removedRecords == 0:
	case plain == nil:
		out.Data = nil
	default:
		if out.Data, err = recordbatch.Compress(plain, recordbatch.Codec(b.Info.Compression)); err == nil {
			out.Info, err = recordbatch.ParseStoredHeader(out.Data)
		}
	}
	return out, batchError(b, err)
}

// keeps reports whether r survives, and records the decision in out.
func (f *recordFilter) keeps(r recordbatch.KeyedRecord, out *filteredBatch) bool {
	switch offset := raftcore.Offset(r.Offset); {
	case offset < f.logStart, r.Key != nil && f.keys.supersedes(r.Key, offset):
	case r.IsTombstone && offset < f.expiredEnd:
		out.purgedEnd = offset + 1
	case r.IsTombstone:
		out.firstTombstone = min(out.firstTombstone, offset)
		return true
	default:
		return true
	}
	out.removedRecords++
	return false
}

func decompressed(b *partition.StoredBatch) ([]byte, error) {
	if b.Info.Compression == 0 {
		return b.Data, nil
	}
	return recordbatch.Inflate(b.Data)
}

func batchError(b *partition.StoredBatch, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("compaction: cannot process the batch at offset %d: %w", b.Info.BaseOffset, err)
}
