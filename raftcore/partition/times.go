package partition

import (
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrNotSummedUp: the answer depends on records from before Version4, whose times nobody has looked at. See SumUp.
var ErrNotSummedUp = errors.New("partition: cannot search by timestamp yet: records written before the upgrade to cluster version 4 have not been indexed by time")

// Timed is a record by its own time, which its client gave it.
type Timed struct {
	Offset     raftcore.Offset
	TimeMillis int64
	Epoch      int32 // its leader's
}

// FirstSince returns the first record whose own time is millis or later; false if there is none. Clients' times are in no order.
func FirstSince(v store.View, prefix []byte, src Source, millis int64) (Timed, bool, error) {
	s, err := openSeeker(v, prefix, src)
	if err != nil {
		return Timed{}, false, err
	}
	return s.since(millis)
}

// Latest returns the first of the records with the largest time of their own; false for a partition without records.
func Latest(v store.View, prefix []byte, src Source) (Timed, bool, error) {
	s, err := openSeeker(v, prefix, src)
	if err != nil || s.first == s.next {
		return Timed{}, false, err
	}
	latest, end := int64(math.MinInt64), s.next
	complete, err := s.blocks(s.first, func(begin, e raftcore.Offset, l int64) bool {
		if begin == s.first {
			end = e // a truncation may have taken its latest record
		} else {
			latest = max(latest, l)
		}
		return true
	})
	if err == nil && !complete {
		err = ErrNotSummedUp
	}
	if err == nil {
		latest, err = s.latest(end, latest)
	}
	if err != nil {
		return Timed{}, false, err
	}
	return s.since(latest)
}

// seeker looks for records by their times, in one view. All that it passes over are keys; of the entries it reads those that have, by
// the index, what it looks for.
type seeker struct {
	bounds
	v      store.View
	prefix []byte
	src    Source
	first  raftcore.Offset // where the first row begins
	timed  raftcore.Offset // where the first one begins that has the time of its records
}

func openSeeker(v store.View, prefix []byte, src Source) (*seeker, error) {
	b, err := loadBounds(v, prefix)
	s := &seeker{bounds: b, v: v, prefix: prefix, src: src, first: b.next, timed: b.next}
	if err != nil || b.logStart == b.next {
		return s, err
	}
	r, err := rowAt(v, prefix, b.logStart, b.next)
	if s.first, s.timed = r.first, r.first; err == nil && !r.timed {
		s.timed, err = b.search(v, prefix, func(r *row, _ int64) bool { return r.timed }, 0)
	}
	return s, err
}

// blocks calls f for each block from an offset on, and for the rows behind the last one, until f returns false. It is not complete
// when it comes to rows from before Version4 that nobody has summed up.
func (s *seeker) blocks(from raftcore.Offset, f func(begin, end raftcore.Offset, latest int64) bool) (complete bool, err error) {
	begin, more := from, true
	var undecodable error
	err = s.v.Scan(blockKey(s.prefix, from+1), blockKey(s.prefix, s.next+1), false, func(key, value []byte) bool {
		end, latest, err := decodeBlock(s.prefix, key, value)
		if undecodable = err; err != nil || begin < s.timed && end > s.timed {
			return false
		}
		more = f(begin, end, latest)
		begin = end
		return more
	})
	if err = errors.Join(err, undecodable); err != nil || !more || begin == s.next {
		return true, err
	}
	if begin < s.timed {
		return false, nil
	}
	f(begin, s.next, s.open.latest)
	return true, nil
}

func (s *seeker) since(millis int64) (Timed, bool, error) {
	for from := s.first; from < s.next; {
		begin, end := s.next, s.next
		complete, err := s.blocks(from, func(b, e raftcore.Offset, latest int64) bool {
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
		from = end // what made the block late is before the log start
	}
	return Timed{}, false, nil
}

// sinceWithin looks at the rows of one block.
func (s *seeker) sinceWithin(begin, end raftcore.Offset, millis int64) (found Timed, ok bool, err error) {
	for begin < end && !ok && err == nil {
		var r row
		if r, err = s.lateRow(begin, end, millis); err != nil || r.records == 0 {
			break
		}
		err = s.records(&r, millis, func(t Timed) bool {
			found, ok = t, t.TimeMillis >= millis
			return !ok
		})
		begin = r.end()
	}
	return found, ok, err
}

// lateRow returns the first row between two that may have a record of a time or later; the zero row if there is none.
func (s *seeker) lateRow(begin, end raftcore.Offset, millis int64) (found row, err error) {
	var undecodable error
	err = s.v.Scan(rowKey(s.prefix, begin), rowKey(s.prefix, end), false, func(key, value []byte) bool {
		r, err := decodeRow(s.prefix, key, value)
		if undecodable = err; err == nil && (!r.timed || r.latest >= millis) {
			found = r
		}
		return err == nil && found.records == 0
	})
	return found, errors.Join(err, undecodable)
}

// latest returns the largest time of the records before end, or least if that is larger.
func (s *seeker) latest(end raftcore.Offset, least int64) (int64, error) {
	for begin := s.first; begin < end; {
		r, err := s.lateRow(begin, end, least)
		if err != nil || r.records == 0 {
			return least, err
		}
		if r.timed && r.first >= s.logStart {
			least = max(least, r.latest)
		} else if err := s.records(&r, least, func(t Timed) bool {
			least = max(least, t.TimeMillis)
			return true
		}); err != nil {
			return least, err
		}
		begin = r.end()
	}
	return least, nil
}

// timedBatch is a batch with its header.
type timedBatch struct {
	data []byte
	info recordbatch.Info
}

// batches calls f for the batches of a row that have a record from the log start on.
func (s *seeker) batches(r *row, f func(*timedBatch) error) error {
	fill := filler{chunk: Chunk{Next: max(r.first, s.logStart), HighWatermark: s.next}, src: s.src, room: math.MaxInt}
	if err := fill.addRow(r); err != nil {
		return err
	}
	for _, data := range fill.chunk.Batches {
		info, err := recordbatch.ParseHeader(data)
		if err != nil {
			return corrupt("cannot read record timestamps from Raft entry %d: %v", r.index, err)
		}
		if err := f(&timedBatch{data, info}); err != nil {
			return err
		}
	}
	return nil
}

// records calls f for the records of a row, until it returns false, but for batches that have none of a time or later.
func (s *seeker) records(r *row, millis int64, f func(Timed) bool) error {
	more := true
	return s.batches(r, func(b *timedBatch) (err error) {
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
