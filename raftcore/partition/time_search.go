package partition

import (
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrNotSummedUp means that a search depends on records from before Version4 that are not in the
// time index yet. See SumUp.
var ErrNotSummedUp = errors.New("partition: cannot search by timestamp yet: records written before the upgrade to cluster version 4 have not been indexed by time")

// Timed is the result of a search by record timestamp, which is the time that the client set.
type Timed struct {
	Offset     raftcore.Offset
	TimeMillis int64
	Epoch      int32 // leader epoch of the record's batch
}

// FirstSince returns the first record whose timestamp is at least millis, or false if there is
// none. Record timestamps need not be ordered.
func FirstSince(v store.View, prefix []byte, src Source, millis int64) (Timed, bool, error) {
	s, err := newTimeSearch(v, prefix, src)
	if err != nil {
		return Timed{}, false, err
	}
	return s.since(millis)
}

// Latest returns the first record with the maximum timestamp, or false if the partition is empty.
func Latest(v store.View, prefix []byte, src Source) (Timed, bool, error) {
	s, err := newTimeSearch(v, prefix, src)
	if err != nil || s.first == s.highWatermark {
		return Timed{}, false, err
	}
	latest, end := int64(math.MinInt64), s.highWatermark
	complete, err := s.forEachBlock(s.first, func(begin, e raftcore.Offset, l int64) bool {
		if begin == s.first {
			end = e // the first block's maximum may belong to a truncated record
		} else {
			latest = max(latest, l)
		}
		return true
	})
	if err == nil && !complete {
		err = ErrNotSummedUp
	}
	if err == nil {
		latest, err = s.maxTimestampBefore(end, latest)
	}
	if err != nil {
		return Timed{}, false, err
	}
	return s.since(latest)
}

// timeSearch looks up records by timestamp in one view. It scans only index keys, and reads just
// the entries that the index shows may match.
type timeSearch struct {
	partitionState
	v                store.View
	prefix           []byte
	src              Source
	first            raftcore.Offset // start of the first row
	firstTimestamped raftcore.Offset // start of the first row that has a timestamp
}

func newTimeSearch(v store.View, prefix []byte, src Source) (*timeSearch, error) {
	b, err := loadState(v, prefix)
	s := &timeSearch{partitionState: b, v: v, prefix: prefix, src: src, first: b.highWatermark, firstTimestamped: b.highWatermark}
	if err != nil || b.logStart == b.highWatermark {
		return s, err
	}
	r, err := rowAt(v, prefix, b.logStart, b.highWatermark)
	if s.first, s.firstTimestamped = r.first, r.first; err == nil && !r.hasTimestamp {
		s.firstTimestamped, err = b.search(v, prefix, func(r *indexRow, _ int64) bool { return r.hasTimestamp }, 0)
	}
	return s, err
}

// forEachBlock calls f for each time index block after from, and then for the open block, until f
// returns false. complete is false if it reaches rows from before Version4 that no Summary covers.
func (s *timeSearch) forEachBlock(from raftcore.Offset, f func(begin, end raftcore.Offset, latest int64) bool) (complete bool, err error) {
	begin, more := from, true
	var undecodable error
	err = s.v.Scan(blockKey(s.prefix, from+1), blockKey(s.prefix, s.highWatermark+1), false, func(key, value []byte) bool {
		end, latest, err := decodeBlock(s.prefix, key, value)
		if undecodable = err; err != nil || begin < s.firstTimestamped && end > s.firstTimestamped {
			return false
		}
		more = f(begin, end, latest)
		begin = end
		return more
	})
	if err = errors.Join(err, undecodable); err != nil || !more || begin == s.highWatermark {
		return true, err
	}
	if begin < s.firstTimestamped {
		return false, nil
	}
	f(begin, s.highWatermark, s.openBlock.maxTimestamp)
	return true, nil
}

func (s *timeSearch) since(millis int64) (Timed, bool, error) {
	for from := s.first; from < s.highWatermark; {
		begin, end := s.highWatermark, s.highWatermark
		complete, err := s.forEachBlock(from, func(b, e raftcore.Offset, latest int64) bool {
			if latest >= millis {
				begin, end = b, e
			}
			return latest < millis
		})
		if err == nil && !complete {
			err = ErrNotSummedUp
		}
		if err != nil {
			return Timed{}, false, err
		}
		found, ok, err := s.sinceWithin(begin, end, millis)
		if ok || err != nil {
			return found, ok, err
		}
		from = end // the block's matching records were before the log start
	}
	return Timed{}, false, nil
}

// sinceWithin searches the rows of one block for the first record with a timestamp of at least
// millis.
func (s *timeSearch) sinceWithin(begin, end raftcore.Offset, millis int64) (found Timed, ok bool, err error) {
	for begin < end && !ok && err == nil {
		var r indexRow
		if r, err = s.firstCandidateRow(begin, end, millis); err != nil || r.records == 0 {
			break
		}
		err = s.forEachRecord(&r, millis, func(t Timed) bool {
			found, ok = t, t.TimeMillis >= millis
			return !ok
		})
		begin = r.end()
	}
	return found, ok, err
}

// firstCandidateRow returns the first row in [begin, end) that may have a record with a timestamp
// of at least millis, or the zero row if there is none.
func (s *timeSearch) firstCandidateRow(begin, end raftcore.Offset, millis int64) (found indexRow, err error) {
	var undecodable error
	err = s.v.Scan(rowKey(s.prefix, begin), rowKey(s.prefix, end), false, func(key, value []byte) bool {
		r, err := decodeRow(s.prefix, key, value)
		if undecodable = err; err == nil && (!r.hasTimestamp || r.maxTimestamp >= millis) {
			found = r
		}
		return err == nil && found.records == 0
	})
	return found, errors.Join(err, undecodable)
}

// maxTimestampBefore returns the largest timestamp of the records before end, or least if that is
// larger.
func (s *timeSearch) maxTimestampBefore(end raftcore.Offset, least int64) (int64, error) {
	for begin := s.first; begin < end; {
		r, err := s.firstCandidateRow(begin, end, least)
		if err != nil || r.records == 0 {
			return least, err
		}
		if r.hasTimestamp && r.first >= s.logStart {
			least = max(least, r.maxTimestamp)
		} else if err := s.forEachRecord(&r, least, func(t Timed) bool {
			least = max(least, t.TimeMillis)
			return true
		}); err != nil {
			return least, err
		}
		begin = r.end()
	}
	return least, nil
}

// parsedBatch is an encoded batch with its decoded header.
type parsedBatch struct {
	data []byte
	info recordbatch.Info
}

// forEachBatch calls f for each batch of r that has a record at or after the log start.
func (s *timeSearch) forEachBatch(r *indexRow, f func(*parsedBatch) error) error {
	fill := chunkBuilder{chunk: Chunk{Next: max(r.first, s.logStart), HighWatermark: s.highWatermark}, src: s.src, bytesLeft: math.MaxInt}
	if err := fill.addRow(r); err != nil {
		return err
	}
	for _, data := range fill.chunk.Batches {
		info, err := recordbatch.ParseHeader(data)
		if err != nil {
			return corrupt("cannot read record timestamps from Raft entry %d: %v", r.index, err)
		}
		if err := f(&parsedBatch{data, info}); err != nil {
			return err
		}
	}
	return nil
}

// forEachRecord calls f for the retained records of r until f returns false. It skips batches whose
// maximum timestamp is below millis.
func (s *timeSearch) forEachRecord(r *indexRow, millis int64, f func(Timed) bool) error {
	more := true
	return s.forEachBatch(r, func(b *parsedBatch) (err error) {
		if !more || b.info.MaxTimestamp < millis {
			return nil
		}
		if b.info.Compression != 0 {
			b.data, err = recordbatch.Inflate(b.data)
		}
		if err == nil {
			err = recordbatch.Times(b.data, func(offset, at int64) bool {
				more = raftcore.Offset(offset) < s.logStart || f(Timed{raftcore.Offset(offset), at, b.info.LeaderEpoch})
				return more
			})
		}
		if err != nil {
			return corrupt("cannot read record timestamps from Raft entry %d: %v", r.index, err)
		}
		return nil
	})
}
