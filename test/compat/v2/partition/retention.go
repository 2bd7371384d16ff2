package partition

import (
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Retention is a partition's retention policy. The zero value keeps records forever.
type Retention struct {
	MaxAgeMillis     int64 // maximum age of an entry; 0 means no limit
	RetainedBytesMin int64 // minimum size to keep when deleting old entries; 0 means no limit
}

// OldestRecord locates the oldest stored record. It stays valid until the log start offset moves.
type OldestRecord struct {
	Offset     raftcore.Offset // the log start offset
	RaftIndex  raftcore.Index  // index of the record's Raft entry; 0 if the partition is empty
	TimeMillis int64           // timestamp of the Raft entry; math.MaxInt64 if empty
}

// LoadOldestRecord reads the location of the oldest stored record.
func LoadOldestRecord(v store.View, prefix []byte) (OldestRecord, error) {
	b, err := loadBounds(v, prefix)
	if err != nil || b.logStart == b.highWatermark {
		return OldestRecord{Offset: b.logStart, TimeMillis: math.MaxInt64}, err
	}
	r, err := indexRowAt(v, prefix, b.logStart, b.highWatermark)
	return OldestRecord{b.logStart, r.entryIndex, r.entryTimeMillis}, err
}

// A retention limit may be exceeded by 1/retentionSlackDivisor before the log is truncated.
// Truncating after every entry would cost more than the space that it frees.
const retentionSlackDivisor = 32

// NeedsTruncation reports whether the age or size limit is exceeded by more than 1/32. It does not
// read the store. The truncation that follows removes the whole excess.
func (r Retention) NeedsTruncation(o OldestRecord, bytes, nowMillis int64) bool {
	old := r.MaxAgeMillis > 0 && o.TimeMillis < nowMillis && nowMillis-o.TimeMillis-r.MaxAgeMillis > r.MaxAgeMillis/retentionSlackDivisor
	return old || r.RetainedBytesMin > 0 && bytes-r.RetainedBytesMin > r.RetainedBytesMin/retentionSlackDivisor
}

// PlanTruncation returns the truncation that the leader must propose to enforce r, or false if none
// is needed. Only the leader evaluates retention, with its own clock; replicas apply the committed
// result. It costs a few seeks.
func (r Retention) PlanTruncation(v store.View, prefix []byte, nowMillis int64) (Truncation, bool, error) {
	b, err := loadBounds(v, prefix)
	if err != nil || b.logStart == b.highWatermark {
		return Truncation{}, false, err
	}
	to := b.logStart
	if r.MaxAgeMillis > 0 {
		if to, err = b.searchIndexRows(v, prefix, func(r *offsetIndexRow, horizon int64) bool { return r.entryTimeMillis >= horizon }, nowMillis-r.MaxAgeMillis); err != nil {
			return Truncation{}, false, err
		}
	}
	if r.RetainedBytesMin > 0 && b.retainedBytes() > r.RetainedBytesMin {
		// Find the first index row at which truncating would leave fewer than r.RetainedBytesMin.
		// Then truncate at the row before it.
		keep := int64(b.endBytePosition) - r.RetainedBytesMin
		after, err := b.searchIndexRows(v, prefix, func(r *offsetIndexRow, keep int64) bool { return int64(r.startBytePosition) > keep }, keep)
		if err != nil {
			return Truncation{}, false, err
		}
		last, err := indexRowAt(v, prefix, after-1, b.highWatermark)
		if err != nil {
			return Truncation{}, false, err
		}
		to = max(to, last.firstOffset)
	}
	if to <= b.logStart {
		return Truncation{}, false, nil
	}
	t, err := b.buildTruncation(v, prefix, to)
	return t, err == nil, err
}

// buildTruncation builds the truncation to an offset, which must be the start of an index row or
// the high watermark.
func (b *logBounds) buildTruncation(v store.View, prefix []byte, to raftcore.Offset) (Truncation, error) {
	if to < b.highWatermark {
		r, err := indexRowAt(v, prefix, to, b.highWatermark)
		if err == nil && r.firstOffset != to {
			err = fmt.Errorf("partition: offset %d is inside the entry of offsets [%d, %d)", to, r.firstOffset, r.endOffset())
		}
		return Truncation{NewLogStart: to, StartBytePosition: r.startBytePosition, CompactableIndex: r.entryIndex - 1}, err
	}
	r, err := indexRowAt(v, prefix, to-1, b.highWatermark)
	return Truncation{NewLogStart: to, StartBytePosition: b.endBytePosition, CompactableIndex: r.entryIndex}, err
}

// searchIndexRows does a binary search for the first index row that satisfies matches. All later
// rows must satisfy it too. It returns that row's first offset, or the high watermark if there is
// none. Each probe costs one seek.
func (b *logBounds) searchIndexRows(v store.View, prefix []byte, matches func(*offsetIndexRow, int64) bool, limit int64) (raftcore.Offset, error) {
	lo, hi := b.logStart, b.highWatermark // the predicate is false below lo and true from hi on
	for lo < hi {
		r, err := indexRowAt(v, prefix, lo+(hi-lo)/2, b.highWatermark)
		if err != nil {
			return 0, err
		}
		if matches(&r, limit) {
			hi = r.firstOffset
		} else {
			lo = r.endOffset()
		}
	}
	return lo, nil
}
