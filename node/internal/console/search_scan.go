package console

import (
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
)

// A search reads a partition in chunks. A chunk ends at the first of these limits.
const (
	chunkRecordsMax = 16 << 10
	chunkBytesMax   = 4 << 20
	chunkTimeMax    = 250 * time.Millisecond
)

// The first chunks of a step share firstWindowsOffsets, but each spans at least
// firstWindowOffsetsMin.
const (
	firstWindowsOffsets   = 4096
	firstWindowOffsetsMin = 16
)

// matchResult is the result of testing one record.
type matchResult uint8

const (
	isMismatch matchResult = iota
	isMatch
	isUnfilterable // the filter could not be applied to the record
)

// recordCounts counts the records that a search has read.
type recordCounts struct{ records, unfilterable int64 }

func countOf(result matchResult) recordCounts {
	if result == isUnfilterable {
		return recordCounts{1, 1}
	}
	return recordCounts{1, 0}
}

func (c recordCounts) plus(d recordCounts) recordCounts {
	return recordCounts{c.records + d.records, c.unfilterable + d.unfilterable}
}

func (c recordCounts) minus(d recordCounts) recordCounts {
	return recordCounts{c.records - d.records, c.unfilterable - d.unfilterable}
}

// partitionScan searches a range of one partition, forward or backward, one chunk at a time.
// Offsets may have gaps of any size.
type partitionScan struct {
	// read calls visit for the records in [from, to) in ascending order, until visit returns false.
	read      func(ctx context.Context, from, to int64, visit func(*storedRecord, matchResult) bool) error
	partition uint32
	backward  bool
	low, high int64 // the half-open range of offsets that is left to read
	window    int64 // the number of offsets that the next chunk spans
	searched  recordCounts

	matches []scanMatch // found but not yet returned, in the order of the search
	// frontier has the times of the record that was searched last. No later match precedes it.
	frontier displayRecord
	err      error
}

type scanMatch struct {
	displayRecord
	searchedBefore recordCounts // the records that precede the match in the order of the search
}

// chunk is the result of one read.
type chunk struct {
	matches     []scanMatch   // ascending; searchedBefore counts from the start of the chunk
	first, last displayRecord // only the offsets and times
	searched    recordCounts
	load        float64 // the highest share of a chunk limit that the read has used
	// hasDropped is true if the read found more matches than it may keep.
	hasDropped bool
}

func (s *partitionScan) canRead() bool { return s.low < s.high && s.err == nil }

// progress returns the number of searched records and the remaining range. The matches that have
// not been returned remain, so that the next step finds them again.
func (s *partitionScan) progress() (searched recordCounts, low, high int64) {
	switch {
	case len(s.matches) == 0:
		return s.searched, s.low, s.high
	case s.backward:
		return s.matches[0].searchedBefore, s.low, s.matches[0].Offset + 1
	}
	return s.matches[0].searchedBefore, s.matches[0].Offset, s.high
}

// next returns the next match, or else the frontier.
func (s *partitionScan) next() *displayRecord {
	if len(s.matches) > 0 {
		return &s.matches[0].displayRecord
	}
	return &s.frontier
}

// advance searches at least one more record, unless none is left. It keeps up to matchesMax
// matches. The caller must have taken the earlier matches.
func (s *partitionScan) advance(ctx context.Context, matchesMax int) {
	for before := s.searched; s.searched == before && s.canRead(); {
		s.window = min(s.window, s.high-s.low)
		from, to := s.low, s.low+s.window
		if s.backward {
			from, to = s.high-s.window, s.high
		}

		var c chunk
		if c, s.err = s.readChunk(ctx, from, to, matchesMax); s.err != nil {
			return
		}

		if s.backward {
			s.takeBackward(c, from, to)
		} else {
			s.takeForward(c, to, matchesMax)
		}
	}
}

// readChunk reads the records in [from, to) until it reaches a limit. It keeps the matchesMax
// matches that come first in the order of the search.
func (s *partitionScan) readChunk(ctx context.Context, from, to int64, matchesMax int) (c chunk, err error) {
	var began time.Time
	var bytes int
	err = s.read(ctx, from, to, func(r *storedRecord, result matchResult) bool {
		c.last.Partition, c.last.Offset = s.partition, r.Offset
		c.last.StoredMs, c.last.TimeMs = r.storedAtMs, r.TimestampMillis
		if c.searched.records == 0 {
			c.first, began = c.last, time.Now()
		}

		if result == isMatch {
			if len(c.matches) == matchesMax {
				c.matches, c.hasDropped = slices.Delete(c.matches, 0, 1), true
			}
			c.matches = append(c.matches, scanMatch{formatRecord(s.partition, r), c.searched})
		}

		c.searched = c.searched.plus(countOf(result))
		bytes += r.Bytes()
		c.load = max(float64(c.searched.records)/chunkRecordsMax, float64(bytes)/chunkBytesMax,
			float64(time.Since(began))/float64(chunkTimeMax))
		return c.load < 1 && (s.backward || len(c.matches) < matchesMax)
	})
	return c, err
}

func (s *partitionScan) takeForward(c chunk, to int64, matchesMax int) {
	for i := range c.matches {
		c.matches[i].searchedBefore = s.searched.plus(c.matches[i].searchedBefore)
	}

	s.matches, s.frontier = c.matches, c.last
	s.searched = s.searched.plus(c.searched)
	if c.load >= 1 || len(c.matches) == matchesMax {
		s.low = c.last.Offset + 1
	} else {
		s.low = to
		s.growWindow()
	}
}

// takeBackward uses a chunk only if the read has reached its end, because a partition can only be
// read forward. Otherwise the next read gets a smaller window.
func (s *partitionScan) takeBackward(c chunk, from, to int64) {
	if unread := to - c.last.Offset - 1; c.load >= 1 && unread > 0 {
		s.window = max(1, min(unread, s.window)/2)
		return
	}

	slices.Reverse(c.matches)
	for i := range c.matches {
		newerInChunk := c.searched.minus(c.matches[i].searchedBefore).minus(countOf(isMatch))
		c.matches[i].searchedBefore = s.searched.plus(newerInChunk)
	}

	s.matches = c.matches
	if c.hasDropped {
		oldest := c.matches[len(c.matches)-1]
		s.high, s.frontier = oldest.Offset, oldest.displayRecord
		s.searched = oldest.searchedBefore.plus(countOf(isMatch))
		s.window = min(s.window, recordsPerPageMax*(to-oldest.Offset))
		return
	}

	s.high, s.frontier = from, c.first
	s.searched = s.searched.plus(c.searched)
	if c.load < 0.5 {
		s.growWindow()
	}
}

func (s *partitionScan) growWindow() { s.window = 2 * min(s.window, 1<<61) }

// mergeMatches returns up to limit matches, in the same order as mergeRecords. It returns a match
// only when every other partition has been searched up to that match's time, and it always reads
// the partition that holds the others back. After the deadline it starts no more reads, except for
// the first one of each partition, so every call makes progress.
func mergeMatches(ctx context.Context, scans []*partitionScan, limit int, deadline time.Time) (page []displayRecord) {
	async.ForEach(concurrentPartitionReadsMax, len(scans), func(i int) {
		scans[i].window = max(firstWindowOffsetsMin, firstWindowsOffsets/int64(len(scans)))
		scans[i].advance(ctx, (limit-1)/len(scans)+1)
	})

	for len(page) < limit {
		var first *partitionScan
		for _, s := range scans {
			if (len(s.matches) > 0 || s.canRead()) &&
				(first == nil || compareRecords(s.next(), first.next()) < 0 != s.backward) {
				first = s
			}
		}

		switch {
		case first != nil && len(first.matches) > 0:
			page = append(page, first.matches[0].displayRecord)
			first.matches = first.matches[1:]
		case first != nil && time.Now().Before(deadline):
			first.advance(ctx, limit-len(page))
		default:
			return page
		}
	}
	return page
}
