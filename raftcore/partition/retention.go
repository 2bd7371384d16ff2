package partition

import (
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Retention is a partition's retention policy. The zero value keeps records forever.
type Retention struct {
	Millis int64 // maximum time since an entry was appended; 0 means no limit
	// Bytes is the size to retain; 0 means no limit. The oldest entries are deleted as long as at
	// least this many bytes remain.
	Bytes int64
	// UndeletedMillis is the time at which the topic was last restored after a deletion, or 0 if it
	// never was. Retention by age is suspended for a while after that time (see Retention.At).
	UndeletedMillis int64
}

// undeleteGraceMillisMax is the longest time for which retention by age is suspended after a
// deleted topic is restored (undeleted).
const undeleteGraceMillisMax = 24 * 3600 * 1000

// At returns the retention policy that applies at nowMillis. After a deleted topic is restored
// (undeleted), retention by age is suspended for one retention period, or a day if that is shorter.
// Otherwise records that aged while the topic was deleted would expire before consumers could read
// them.
func (r Retention) At(nowMillis int64) Retention {
	if since := nowMillis - r.UndeletedMillis; r.UndeletedMillis > 0 && since > -undeleteGraceMillisMax && since < min(r.Millis, undeleteGraceMillisMax) {
		r.Millis = 0
	}
	return r
}

// Oldest describes the first retained record. It stays valid until the log start moves.
type Oldest struct {
	Offset raftcore.Offset // the log start offset
	// The record's Raft entry; 0 if the partition is empty or the record is compacted.
	Index      raftcore.Index
	TimeMillis int64 // the entry's append time; math.MaxInt64 if the partition is empty
}

// LoadOldestRecord returns the offset, Raft index and append time of the first retained record.
func LoadOldestRecord(v store.View, prefix []byte, src RaftEntrySource) (Oldest, error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil || b.logStart == b.highWatermark {
		return Oldest{Offset: b.logStart, TimeMillis: math.MaxInt64}, err
	}
	if b.hasPackedRange() {
		millis, found, err := b.appendTimeAtOffset(v, prefix, src, b.logStart)
		if !found {
			// Log compaction has removed every record, because all were transaction markers or
			// aborted records.
			millis = math.MaxInt64
		}
		return Oldest{Offset: b.logStart, TimeMillis: millis}, err
	}
	r, err := indexRowAt(v, prefix, b.logStart, b.highWatermark)
	return Oldest{b.logStart, r.raftIndex, r.logAppendTimeMillis}, err
}

// limitOvershootDivisor sets the margin, 1/32, by which a partition may exceed a limit on retention
// or producer sessions before the limit is enforced. Without a margin, every append would trigger a
// Raft command to delete a little data, which would cost more than it frees.
const limitOvershootDivisor = 32

// Due reports whether a truncation is needed: the oldest record's age or the partition's size
// exceeds its limit by more than 1/32. It does no I/O. The margin only delays the truncation, which
// then enforces the exact limit.
func (r Retention) Due(o Oldest, bytes, nowMillis int64) bool {
	old := r.Millis > 0 && o.TimeMillis < nowMillis && nowMillis-o.TimeMillis-r.Millis > r.Millis/limitOvershootDivisor
	return old || r.Bytes > 0 && bytes-r.Bytes > r.Bytes/limitOvershootDivisor
}

// Truncation returns the command that the leader should propose to enforce retention policy r at
// time nowMillis. It returns false if no command is needed. The command never deletes records at or
// after the last stable offset.
//
// The result depends only on the view and the time, and takes a few seeks to compute. In a
// compacted partition, Truncation also reads the keys of the packs (Raft entries of compacted
// records) to delete, and the data of at most one pack.
func (r Retention) Truncation(v store.View, prefix []byte, src RaftEntrySource, nowMillis int64) (Truncation, bool, error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil || b.logStart == b.highWatermark {
		return Truncation{}, false, err
	}
	to := b.logStart
	if r.Millis > 0 {
		if to, err = b.endOfBatchesBefore(v, prefix, src, nowMillis-r.Millis); err != nil {
			return Truncation{}, false, err
		}
	}
	if r.Bytes > 0 && b.retainedBytes() > r.Bytes {
		bySize, err := b.logStartToRetainBytes(v, prefix, r.Bytes)
		if err != nil {
			return Truncation{}, false, err
		}
		to = max(to, bySize)
	}
	if to = min(to, b.lastStableOffset()); to <= b.logStart {
		return Truncation{}, false, nil
	}
	t, err := b.newTruncationToOffset(v, prefix, to)
	return t, err == nil, err
}

// logStartToRetainBytes returns the offset from which the partition must be kept to retain at least
// the given number of bytes. The offset is on the boundary of a Raft entry, compacted or not. The
// partition must be larger than the given size.
func (b *partitionState) logStartToRetainBytes(v store.View, prefix []byte, bytes int64) (raftcore.Offset, error) {
	if b.uncompactedBytes() < bytes {
		start, excess := b.logStart, b.retainedBytes()-bytes
		_, _, err := FindPack(v, prefix, b.logStart, func(p *Pack) bool {
			if excess -= p.Bytes; excess >= 0 {
				start = p.EndOffset
			}
			return excess < 0
		})
		return start, err
	}
	// Find the first offset index row such that deleting all earlier rows would leave too few
	// bytes. Return the first offset of the row before it.
	keep := int64(b.totalBytesWritten) - bytes
	after, err := b.searchIndexRows(v, prefix, func(r *offsetIndexRow, keep int64) bool { return int64(r.cumulativeBytesBefore) > keep }, keep)
	if err != nil {
		return 0, err
	}
	last, err := indexRowAt(v, prefix, after-1, b.highWatermark)
	return max(last.firstOffset, b.firstIndexedOffset()), err
}

// UncompactedTailStart returns the offset at which the partition's last bytes begin. It takes as
// many of the newest Raft entries as fit in the given size, and returns their first offset. It
// considers only entries that have not been compacted.
func UncompactedTailStart(v store.View, prefix []byte, bytes int64) (raftcore.Offset, error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil || b.uncompactedBytes() <= bytes {
		return b.firstIndexedOffset(), err
	}
	return b.searchIndexRows(v, prefix, func(r *offsetIndexRow, before int64) bool { return int64(r.cumulativeBytesBefore) >= before }, int64(b.totalBytesWritten)-bytes)
}

// UncompactedBytesBefore returns the total size of the uncompacted Raft entries that end at or
// before offset o.
func UncompactedBytesBefore(v store.View, prefix []byte, o raftcore.Offset) (int64, error) {
	switch b, err := loadPartitionState(v, prefix); {
	case err != nil || o <= b.firstIndexedOffset():
		return 0, err
	case o >= b.highWatermark:
		return b.uncompactedBytes(), nil
	default:
		r, err := indexRowAt(v, prefix, o, b.highWatermark)
		return int64(r.cumulativeBytesBefore - b.bytesBeforeLogStart), err
	}
}

// NewTruncationToOffset returns the command that deletes the records before an arbitrary offset.
// The command requires raftcore.Version4. It returns false if the records are already deleted, and
// an *OutOfRangeError if the offset is beyond the view's high watermark.
func NewTruncationToOffset(v store.View, prefix []byte, to raftcore.Offset) (Truncation, bool, error) {
	b, err := loadPartitionState(v, prefix)
	if err == nil && to > b.highWatermark {
		err = &OutOfRangeError{to, b.logStart, b.highWatermark}
	}
	if err != nil || to <= b.logStart {
		return Truncation{}, false, err
	}
	t, err := b.newTruncationToOffset(v, prefix, to)
	return t, err == nil, err
}

// newTruncationToOffset builds the Truncation that moves the log start forward to the given offset.
func (b *partitionState) newTruncationToOffset(v store.View, prefix []byte, to raftcore.Offset) (Truncation, error) {
	if to <= b.compaction.PackedEnd {
		return Truncation{To: to}, nil
	}
	if to < b.highWatermark {
		return b.newUncompactedTruncation(v, prefix, to)
	}
	r, err := indexRowAt(v, prefix, to-1, b.highWatermark)
	return Truncation{To: to, Bytes: b.totalBytesWritten, Discard: r.raftIndex}, err
}

// newUncompactedTruncation builds the Truncation that moves the log start to the given offset. The
// offset must be in the offset index, that is, uncompacted and below the high watermark.
func (b *partitionState) newUncompactedTruncation(v store.View, prefix []byte, to raftcore.Offset) (Truncation, error) {
	r, err := indexRowAt(v, prefix, to, b.highWatermark)
	return Truncation{To: to, Bytes: r.cumulativeBytesBefore, Discard: r.raftIndex - 1, Into: int64(to - r.firstOffset)}, err
}

// searchIndexRows finds the first offset index row for which matches(row, limit) is true, and
// returns its first offset. It returns the high watermark if there is none. It is a binary search,
// so matches must also be true for all later rows. Each probe costs one seek.
func (b *partitionState) searchIndexRows(v store.View, prefix []byte, matches func(*offsetIndexRow, int64) bool, limit int64) (raftcore.Offset, error) {
	// Invariant: matches is false for the rows before offset lo, and true for those at or after
	// offset hi.
	lo, hi := b.firstIndexedOffset(), b.highWatermark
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
