package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/async"
)

// concurrentPartitionReadsMax is the number of partitions that one page reads concurrently.
const concurrentPartitionReadsMax = 8

// offsetCursor marks the boundary between two pages of records. It holds one offset for each
// displayed partition. Records with lower offsets belong to the older page, and all others to the
// newer page. A cursor offset need not have a record, because compaction leaves gaps.
type offsetCursor []int64

// String returns the cursor's form in a URL.
func (c offsetCursor) String() string {
	parts := make([]string, len(c))
	for i, offset := range c {
		parts[i] = strconv.FormatInt(offset, 10)
	}
	return strings.Join(parts, ".")
}

// parseOffsetCursor parses a cursor such as "40.3.17", which has one offset for each of n
// partitions. A partition that was added after the cursor was created gets offset 0.
func parseOffsetCursor(s string, n int) (offsetCursor, error) {
	cursor := make(offsetCursor, n)
	i := 0
	for part := range strings.SplitSeq(s, ".") {
		offset, err := strconv.ParseUint(part, 10, 63)
		if err != nil || i == n {
			return nil, usageError(fmt.Sprintf(
				"cannot read records: the position %.40q in the link is invalid; open the topic again", s))
		}
		cursor[i] = int64(offset)
		i++
	}
	return cursor, nil
}

// rangeReader returns the first limit records of a partition whose offsets are in [from, to).
type rangeReader func(ctx context.Context, from, to int64, limit int) ([]displayRecord, error)

// recordSource yields the records of one partition in an offset range, forward or backward. Offsets
// may have gaps of any size.
type recordSource struct {
	read                               rangeReader
	backward                           bool
	unreadStartOffset, unreadEndOffset int64           // half-open range of offsets not read yet
	buffered                           []displayRecord // read but not yet returned by takeNextRecord, in reading order
	// boundaryOffset is the offset at which the next page continues. Reading forward, it is one
	// past the last record that takeNextRecord returned. Reading backward, it is that record's
	// offset.
	boundaryOffset    int64
	recordsPerReadMax int // maximum number of records per read
	err               error
}

// hasMore reports whether records may remain.
func (s *recordSource) hasMore() bool {
	return len(s.buffered) > 0 || s.unreadStartOffset < s.unreadEndOffset
}

// fillBuffer reads up to count records into the buffer, if the buffer is empty. After a read error,
// fillBuffer does nothing.
func (s *recordSource) fillBuffer(ctx context.Context, count int) {
	if len(s.buffered) > 0 || s.unreadStartOffset >= s.unreadEndOffset || s.err != nil {
		return
	}

	count = min(count, s.recordsPerReadMax)
	if s.backward {
		s.err = s.fillBackward(ctx, count)
	} else {
		s.err = s.fillForward(ctx, count)
	}
}

func (s *recordSource) fillForward(ctx context.Context, count int) error {
	records, err := s.read(ctx, s.unreadStartOffset, s.unreadEndOffset, count)
	if err != nil {
		return err
	}

	s.buffered = records
	s.unreadStartOffset = s.unreadEndOffset
	if len(records) == count {
		s.unreadStartOffset = records[count-1].Offset + 1
	}
	return nil
}

// fillBackward buffers the newest unread records, newest first. A partition can only be read
// forward, so fillBackward reads a window of offsets at the end of the unread range. Offsets may
// have gaps. If the window is empty, fillBackward tries an earlier window of twice the size. If the
// window has more than count records, it tries a smaller one. The number of reads is logarithmic in
// the size of a gap.
func (s *recordSource) fillBackward(ctx context.Context, count int) error {
	for floor, window := s.unreadStartOffset, int64(count); floor < s.unreadEndOffset; {
		window = min(window, s.unreadEndOffset-floor)
		records, err := s.read(ctx, s.unreadEndOffset-window, s.unreadEndOffset, count+1)
		switch {
		case err != nil:
			return err
		case len(records) > count:
			floor = records[count].Offset
			window = max(1, (s.unreadEndOffset-floor)/2)
		case len(records) > 0:
			slices.Reverse(records)
			s.buffered = records
			s.unreadEndOffset = s.unreadEndOffset - window
			return nil
		default:
			s.unreadEndOffset -= window
			window *= 2
		}
	}
	return nil
}

func (s *recordSource) takeNextRecord() displayRecord {
	r := s.buffered[0]
	s.buffered = s.buffered[1:]
	s.boundaryOffset = r.Offset
	if !s.backward {
		s.boundaryOffset++
	}
	return r
}

// precedes reports whether the next record of s comes before the next record of other, in the
// direction of reading. Records are ordered by the time at which the leader stored them. That time
// has a resolution of one second, so the records' own timestamps break ties.
func (s *recordSource) precedes(other *recordSource) bool {
	return compareRecords(&s.buffered[0], &other.buffered[0]) < 0 != s.backward
}

// compareRecords orders the records of different partitions, oldest first.
func compareRecords(a, b *displayRecord) int {
	return cmp.Or(cmp.Compare(a.StoredMs, b.StoredMs), cmp.Compare(a.TimeMs, b.TimeMs),
		cmp.Compare(a.Partition, b.Partition))
}

// mergeRecords takes up to limit records from the sources. It orders them by the time at which the
// leader stored them: oldest first when reading forward, newest first when reading backward. It
// stops early once the records reach pageBytesMax.
func mergeRecords(ctx context.Context, sources []*recordSource, limit int) (page []displayRecord) {
	async.ForEach(concurrentPartitionReadsMax, len(sources),
		func(i int) { sources[i].fillBuffer(ctx, (limit-1)/len(sources)+1) })
	for bytes := 0; len(page) < limit && bytes < pageBytesMax; {
		var next *recordSource
		for _, s := range sources {
			s.fillBuffer(ctx, limit-len(page))
			if len(s.buffered) > 0 && (next == nil || s.precedes(next)) {
				next = s
			}
		}

		if next == nil {
			break
		}

		page = append(page, next.takeNextRecord())
		bytes += page[len(page)-1].sizeBytes
	}
	return page
}
