package partition

import (
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrTimeIndexIncomplete means that a search by timestamp depends on records that are not in the
// time index yet, because they were written before cluster version 4. See NextTimeIndexBackfill.
var ErrTimeIndexIncomplete = errors.New("partition: cannot search by timestamp yet: " +
	"records written before the upgrade to cluster version 4 have not been indexed by time")

// Timed is the record found by a timestamp search. TimeMillis is the timestamp that the client set.
type Timed struct {
	Offset     raftcore.Offset
	TimeMillis int64
	Epoch      int32 // leader epoch of the record's batch
}

// FindByTimestamp returns the first record whose timestamp is at least millis, or false if there is
// none. Record timestamps need not be ordered.
func FindByTimestamp(
	v store.View, prefix []byte, src EntrySource, sections SectionSource, millis int64,
) (Timed, bool, error) {
	s, err := newTimeSearch(v, prefix, src, sections)
	if err != nil {
		return Timed{}, false, err
	}
	return s.findFirstAtOrAfter(millis)
}

// FindMaxTimestamp returns the first record with the maximum timestamp, or false if the partition
// is empty.
func FindMaxTimestamp(v store.View, prefix []byte, src EntrySource, sections SectionSource) (Timed, bool, error) {
	s, err := newTimeSearch(v, prefix, src, sections)
	if err != nil || s.logStart == s.highWatermark {
		return Timed{}, false, err
	}

	latest, err := s.maxCompactedTimestamp()
	if err == nil {
		latest, err = s.maxRemoteTimestamp(latest)
	}
	if err != nil {
		return Timed{}, false, err
	}

	end := s.highWatermark
	complete, err := s.forEachTimeIndexBlock(s.offsetIndexStart, func(begin, e raftcore.Offset, l int64) bool {
		if begin == s.offsetIndexStart {
			// The first block's stored maximum may belong to a deleted record. Ignore it here; the
			// code below scans that block's records instead.
			end = e
		} else {
			latest = max(latest, l)
		}
		return true
	})
	if err == nil && !complete {
		err = ErrTimeIndexIncomplete
	}
	if err == nil {
		latest, err = s.maxTimestampBefore(end, latest)
	}
	if err != nil {
		return Timed{}, false, err
	}
	return s.findFirstAtOrAfter(latest)
}

// timeSearch looks up records by timestamp in one store.View. It uses the indexes to narrow the
// search, and reads only the Raft entries that may contain a match.
type timeSearch struct {
	partitionState
	view             store.View
	keyPrefix        []byte
	entrySource      EntrySource
	sections         SectionSource
	offsetIndexStart raftcore.Offset // offset at which the offset index's first row begins
	// firstTimeIndexedOffset is the offset from which rows of the offset index include a record
	// timestamp. Rows written before cluster version 4 have none.
	firstTimeIndexedOffset raftcore.Offset
}

func newTimeSearch(v store.View, prefix []byte, src EntrySource, sections SectionSource) (*timeSearch, error) {
	b, err := loadPartitionState(v, prefix)
	s := &timeSearch{
		partitionState:         b,
		view:                   v,
		keyPrefix:              prefix,
		entrySource:            src,
		sections:               sections,
		offsetIndexStart:       b.highWatermark,
		firstTimeIndexedOffset: b.highWatermark,
	}

	if err != nil || b.firstIndexedOffset() == b.highWatermark {
		return s, err
	}

	r, err := indexRowAt(v, prefix, b.firstIndexedOffset(), b.highWatermark)
	s.offsetIndexStart = r.firstOffset
	s.firstTimeIndexedOffset = r.firstOffset
	if err == nil && !r.hasTimestamp {
		s.firstTimeIndexedOffset, err = b.searchIndexRows(v, prefix,
			func(r *offsetIndexRow, _ int64) bool { return r.hasTimestamp }, 0)
	}
	return s, err
}

// forEachTimeIndexBlock calls f for each time index block after the given offset, until f returns
// false. The last call is for the block that is still being filled.
//
// Records written before cluster version 4 may not be in the time index yet. If the scan reaches
// such records, complete is false.
func (s *timeSearch) forEachTimeIndexBlock(
	from raftcore.Offset, f func(begin, end raftcore.Offset, latest int64) bool,
) (complete bool, err error) {
	begin, more := from, true
	var undecodable error
	err = s.view.Scan(timeIndexBlockKey(s.keyPrefix, from+1), timeIndexBlockKey(s.keyPrefix, s.highWatermark+1), false,
		func(key, value []byte) bool {
			end, latest, err := decodeTimeIndexBlock(s.keyPrefix, key, value)
			undecodable = err
			if err != nil || begin < s.firstTimeIndexedOffset && end > s.firstTimeIndexedOffset {
				return false
			}
			more = f(begin, end, latest)
			begin = end
			return more
		})
	if err = errors.Join(err, undecodable); err != nil || !more || begin == s.highWatermark {
		return true, err
	}
	if begin < s.firstTimeIndexedOffset {
		return false, nil
	}

	f(begin, s.highWatermark, s.openTimeIndexBlock.maxTimestamp)
	return true, nil
}

func (s *timeSearch) findFirstAtOrAfter(millis int64) (Timed, bool, error) {
	if found, ok, err := s.findInCompactedRecords(millis); ok || err != nil {
		return found, ok, err
	}
	if found, ok, err := s.findInRemoteRecords(millis); ok || err != nil {
		return found, ok, err
	}

	for from := s.offsetIndexStart; from < s.highWatermark; {
		begin := s.highWatermark
		end := s.highWatermark
		complete, err := s.forEachTimeIndexBlock(from, func(b, e raftcore.Offset, latest int64) bool {
			if latest >= millis {
				begin, end = b, e
			}
			return latest < millis
		})
		if err == nil && !complete {
			err = ErrTimeIndexIncomplete
		}
		if err != nil {
			return Timed{}, false, err
		}

		found, ok, err := s.findTimestampInBlock(begin, end, millis)
		if ok || err != nil {
			return found, ok, err
		}

		// This block had no match, because its records with a late enough timestamp have been
		// deleted. Try the next block.
		from = end
	}

	return Timed{}, false, nil
}

// findTimestampInBlock returns the first record whose timestamp is at least millis within one block
// of the time index. The block covers the offsets [begin, end).
func (s *timeSearch) findTimestampInBlock(begin, end raftcore.Offset, millis int64) (found Timed, ok bool, err error) {
	for begin < end && !ok && err == nil {
		var r offsetIndexRow
		r, err = s.firstIndexRowAtOrAfterTime(begin, end, millis)
		if err != nil || r.offsetCount == 0 {
			break
		}

		err = s.forEachRecordOfIndexRow(&r, millis, func(t Timed) bool {
			found, ok = t, t.TimeMillis >= millis
			return !ok
		})
		begin = r.endOffset()
	}
	return found, ok, err
}

// firstIndexRowAtOrAfterTime returns the first offset index row in [begin, end) that may cover a
// record with a timestamp of at least millis. It returns the zero row if there is none.
func (s *timeSearch) firstIndexRowAtOrAfterTime(
	begin, end raftcore.Offset, millis int64,
) (found offsetIndexRow, err error) {
	var undecodable error
	err = s.view.Scan(indexRowKey(s.keyPrefix, begin), indexRowKey(s.keyPrefix, end), false,
		func(key, value []byte) bool {
			r, err := decodeIndexRow(s.keyPrefix, key, value)
			undecodable = err
			if err == nil && (!r.hasTimestamp || r.maxTimestamp >= millis) {
				found = r
			}
			return err == nil && found.offsetCount == 0
		})
	return found, errors.Join(err, undecodable)
}

// maxTimestampBefore returns the largest timestamp of the records before offset end. The result is
// never less than floor.
func (s *timeSearch) maxTimestampBefore(end raftcore.Offset, floor int64) (int64, error) {
	for begin := s.offsetIndexStart; begin < end; {
		r, err := s.firstIndexRowAtOrAfterTime(begin, end, floor)
		if err != nil || r.offsetCount == 0 {
			return floor, err
		}

		if r.hasTimestamp && r.firstOffset >= s.firstIndexedOffset() {
			floor = max(floor, r.maxTimestamp)
		} else if err := s.forEachRecordOfIndexRow(&r, floor, func(t Timed) bool {
			floor = max(floor, t.TimeMillis)
			return true
		}); err != nil {
			return floor, err
		}

		begin = r.endOffset()
	}
	return floor, nil
}

// findInCompactedRecords returns the first compacted record whose timestamp is at least millis.
// Compacted records are stored in Raft entries called packs.
func (s *timeSearch) findInCompactedRecords(millis int64) (found Timed, ok bool, err error) {
	for from := s.logStart; from < s.compaction.PackedEnd && !ok && err == nil; {
		p, exists, findErr := FindPack(s.view, s.keyPrefix, from, func(p *Pack) bool {
			return p.MaxTimestamp >= millis
		})
		if findErr != nil || !exists {
			return Timed{}, false, findErr
		}

		err = s.forEachCompactedRecord(&p, millis, func(t Timed) bool {
			found, ok = t, t.TimeMillis >= millis
			return !ok
		})

		// Continue with the next Raft entry of compacted records. This one has no match if its
		// records with a late enough timestamp have been deleted.
		from = p.EndOffset
	}
	return found, ok, err
}

// maxCompactedTimestamp returns the largest timestamp of any compacted record, or math.MinInt64 if
// there is none. Compacted records are stored in Raft entries called packs.
func (s *timeSearch) maxCompactedTimestamp() (int64, error) {
	latest := int64(math.MinInt64)
	if !s.hasCompactedRange() {
		return latest, nil
	}

	var partlyDeleted Pack
	_, _, err := FindPack(s.view, s.keyPrefix, s.logStart, func(p *Pack) bool {
		if p.BaseOffset < s.logStart {
			partlyDeleted = *p
		} else {
			latest = max(latest, p.MaxTimestamp)
		}
		return false
	})
	if err != nil || partlyDeleted.Bytes == 0 {
		return latest, err
	}

	err = s.forEachCompactedRecord(&partlyDeleted, latest, func(t Timed) bool {
		latest = max(latest, t.TimeMillis)
		return true
	})
	return latest, err
}

// batchesOfIndexRow returns the batches of the Raft entry that the offset index row r points to. It
// omits batches that have since been deleted or compacted.
func (s *timeSearch) batchesOfIndexRow(r *offsetIndexRow) ([]StoredBatch, error) {
	fill := readResultBuilder{
		result:                Chunk{Next: max(r.firstOffset, s.firstIndexedOffset()), HighWatermark: s.highWatermark},
		entrySource:           s.entrySource,
		endOffset:             s.highWatermark,
		collectsStoredBatches: true,
	}
	err := fill.addBatchesOfIndexRow(r)
	return fill.storedBatches, err
}

// forEachRecordOfIndexRow calls f for each retained record in the Raft entry that the offset index
// row r points to, until f returns false. It skips batches whose maximum timestamp is below millis.
func (s *timeSearch) forEachRecordOfIndexRow(r *offsetIndexRow, millis int64, f func(Timed) bool) error {
	batches, err := s.batchesOfIndexRow(r)
	if err != nil {
		return err
	}
	return s.forEachRecordInBatches(batches, millis, f)
}

// forEachCompactedRecord is like forEachRecordOfIndexRow, but reads a pack (a Raft entry of
// compacted records).
func (s *timeSearch) forEachCompactedRecord(p *Pack, millis int64, f func(Timed) bool) error {
	batches, err := ReadPack(s.entrySource, p)
	if err != nil {
		return err
	}
	return s.forEachRecordInBatches(batches, millis, f)
}

func (s *timeSearch) forEachRecordInBatches(batches []StoredBatch, millis int64, f func(Timed) bool) (err error) {
	for i, more := 0, true; i < len(batches) && more; i++ {
		b := &batches[i]
		if b.Info.MaxTimestamp < millis || b.Info.Control {
			continue
		}
		if b.Info.Compression != 0 {
			b.Data, err = recordbatch.InflateLarge(b.Data)
		}

		if err == nil {
			err = recordbatch.Times(b.Data, func(offset, at int64) bool {
				more = raftcore.Offset(offset) < s.logStart || f(Timed{raftcore.Offset(offset), at, b.Info.LeaderEpoch})
				return more
			})
		}

		if err != nil {
			return corruptErrorf("cannot read record timestamps from the batch at offset %d: %v",
				b.Info.BaseOffset, err)
		}
	}
	return nil
}
