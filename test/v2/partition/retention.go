package partition

import (
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Retention is a partition's retention policy. The zero value keeps records forever.
type Retention struct {
	Millis int64 // maximum age of an entry; 0 means no limit
	Bytes  int64 // old entries are deleted while this many bytes remain; 0 means no limit
}

// Oldest locates the oldest stored record. It stays valid until the log start offset moves.
type Oldest struct {
	Offset     raftcore.Offset // the log start offset
	Index      raftcore.Index  // of the record's Raft entry; 0 if the partition is empty
	TimeMillis int64           // of that entry; math.MaxInt64 if the partition is empty
}

// LoadOldest reads the location of the oldest stored record.
func LoadOldest(v store.View, prefix []byte) (Oldest, error) {
	b, err := loadBounds(v, prefix)
	if err != nil || b.logStart == b.next {
		return Oldest{Offset: b.logStart, TimeMillis: math.MaxInt64}, err
	}
	r, err := rowAt(v, prefix, b.logStart, b.next)
	return Oldest{b.logStart, r.index, r.timeMillis}, err
}

// A retention limit may be exceeded by 1/slackDivisor before the log is truncated. Truncating after
// every entry would cost more than the space that it frees.
const slackDivisor = 32

// Due reports whether the age or size limit is exceeded by more than 1/32, so that a truncation is
// needed. It does not read the store. The truncation then goes up to the limit itself.
func (r Retention) Due(o Oldest, bytes, nowMillis int64) bool {
	old := r.Millis > 0 && o.TimeMillis < nowMillis && nowMillis-o.TimeMillis-r.Millis > r.Millis/slackDivisor
	return old || r.Bytes > 0 && bytes-r.Bytes > r.Bytes/slackDivisor
}

// Truncation returns the truncation that the leader must propose to enforce r, or false if none is
// needed. The result depends only on the view and the leader's clock, and replicas simply apply
// what is committed. It costs a few seeks.
func (r Retention) Truncation(v store.View, prefix []byte, nowMillis int64) (Truncation, bool, error) {
	b, err := loadBounds(v, prefix)
	if err != nil || b.logStart == b.next {
		return Truncation{}, false, err
	}
	to := b.logStart
	if r.Millis > 0 {
		if to, err = b.search(v, prefix, func(r *indexRow, horizon int64) bool { return r.timeMillis >= horizon }, nowMillis-r.Millis); err != nil {
			return Truncation{}, false, err
		}
	}
	if r.Bytes > 0 && b.bytes() > r.Bytes {
		// Keep the log from the last row that leaves at least r.Bytes, which is the row before the
		// first one that leaves too little.
		keep := int64(b.endBytes) - r.Bytes
		after, err := b.search(v, prefix, func(r *indexRow, keep int64) bool { return int64(r.startBytes) > keep }, keep)
		if err != nil {
			return Truncation{}, false, err
		}
		last, err := rowAt(v, prefix, after-1, b.next)
		if err != nil {
			return Truncation{}, false, err
		}
		to = max(to, last.first)
	}
	if to <= b.logStart {
		return Truncation{}, false, nil
	}
	t, err := b.truncationTo(v, prefix, to)
	return t, err == nil, err
}

// truncationTo builds the truncation to an offset, which must be the start of an index row or the
// high watermark.
func (b *bounds) truncationTo(v store.View, prefix []byte, to raftcore.Offset) (Truncation, error) {
	if to < b.next {
		r, err := rowAt(v, prefix, to, b.next)
		if err == nil && r.first != to {
			err = fmt.Errorf("partition: offset %d is inside the entry of offsets [%d, %d)", to, r.first, r.end())
		}
		return Truncation{To: to, Bytes: r.startBytes, Discard: r.index - 1}, err
	}
	r, err := rowAt(v, prefix, to-1, b.next)
	return Truncation{To: to, Bytes: b.endBytes, Discard: r.index}, err
}

// search does a binary search for the first stored row that satisfies after, which must also hold
// for all later rows. It returns that row's first offset, or the high watermark if there is none.
// Each probe costs one seek.
func (b *bounds) search(v store.View, prefix []byte, after func(*indexRow, int64) bool, limit int64) (raftcore.Offset, error) {
	lo, hi := b.logStart, b.next // after is false for rows before lo and true from hi on
	for lo < hi {
		r, err := rowAt(v, prefix, lo+(hi-lo)/2, b.next)
		if err != nil {
			return 0, err
		}
		if after(&r, limit) {
			hi = r.first
		} else {
			lo = r.end()
		}
	}
	return lo, nil
}
