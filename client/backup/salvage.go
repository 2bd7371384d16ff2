package backup

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Positions in the header of a batch.
const (
	batchMagicAt           = 16
	batchLastOffsetDeltaAt = 23
	batchMagic             = 2
)

// offsetUnknown is the value of an offset that a damaged file does not reveal.
const offsetUnknown = -1

// intactBatch locates a batch with a correct CRC in a damaged segment file.
type intactBatch struct {
	position, bytes int64
	base, end       int64 // the offsets [base, end)
	// previousEnd and nextBase are the offsets that the neighbors in the file claim, or offsetUnknown.
	previousEnd, nextBase int64
}

// salvageSegment returns the batches that can be restored from data, the damaged contents of s, and the
// offsets that may have had other records.
//
// The CRC of a batch does not cover its base offset, so the neighbors must confirm it. Without gaps, one
// neighbor is enough. With gaps, a corrupt base offset can touch one neighbor by chance, so both must
// confirm it, unless a single corrupt range of bytes elsewhere explains the wrong checksum.
func salvageSegment(data []byte, s *Segment) (saved []intactBatch, lost []offsetSpan) {
	found, corruptRanges := findIntactBatches(data, s)
	isExplained := corruptRanges == 1 && areInOrder(found, s)

	// If bytes are missing before the last batch, any gap can have held records.
	isCutInside := int64(len(data)) < s.Bytes && len(found) > 0 && found[len(found)-1].end == s.End

	last := intactBatch{end: s.Start}
	for _, b := range found {
		count := b.end - b.base
		touchesPrevious, touchesNext := b.base == b.previousEnd, b.end == b.nextBase

		var isConfirmed bool
		switch {
		case s.Gaps == 0 && b.previousEnd != offsetUnknown && b.nextBase-b.previousEnd == count:
			b.base, b.end, isConfirmed = b.previousEnd, b.nextBase, true
		case s.Gaps == 0:
			isConfirmed = touchesPrevious || touchesNext
		case isExplained:
			isConfirmed = true
		default:
			isConfirmed = touchesNext && (touchesPrevious || b.position+b.bytes == s.Bytes)
		}
		if !isConfirmed || b.base < last.end || b.end <= b.base || b.end > s.End {
			continue
		}

		if b.base > last.end && (s.Gaps == 0 || isCutInside || b.position > last.position+last.bytes) {
			lost = append(lost, offsetSpan{last.end, b.base})
		}
		saved, last = append(saved, b), b
	}

	if last.end < s.End {
		lost = append(lost, offsetSpan{last.end, s.End})
	}
	return saved, lost
}

func areInOrder(batches []intactBatch, s *Segment) bool {
	end := s.Start
	for _, b := range batches {
		if b.base < end || b.end <= b.base {
			return false
		}
		end = b.end
	}
	return end <= s.End
}

// findIntactBatches also counts the ranges of bytes that are corrupt, missing or added.
func findIntactBatches(data []byte, s *Segment) (found []intactBatch, corruptRanges int) {
	size := int64(len(data))
	var intactEnd int64

	for position := int64(0); position < size; {
		run := readAdjacentBatches(data, position, s)
		if len(run) == 0 {
			position++
			continue
		}

		last := run[len(run)-1]
		start := position
		position = last.position + last.bytes

		// The value of a record can hold batches too. Neither a header nor the file's end follows those.
		isFollowedByHeader := size != s.Bytes // the file can be truncated within that header
		if position+batchMagicAt < size {
			isFollowedByHeader = data[position+batchMagicAt] == batchMagic && last.nextBase >= last.end &&
				last.nextBase < s.End
		}
		if start > 0 && position != s.Bytes && !isFollowedByHeader {
			continue
		}

		if start > intactEnd {
			corruptRanges++
			first := &run[0]
			first.previousEnd = endOfCorruptBatch(data[intactEnd:start])

			// The corrupt range can extend into the base offset of this batch.
			followsPrevious := first.previousEnd != offsetUnknown && first.base >= first.previousEnd
			if s.Gaps > 0 && !followsPrevious && first.end != first.nextBase {
				run = run[1:]
			}
		}
		found, intactEnd = append(found, run...), position
	}

	if intactEnd < size || corruptRanges == 0 && size != s.Bytes {
		corruptRanges++
	}
	return found, corruptRanges
}

// readAdjacentBatches returns the intact batches that follow each other from a position.
func readAdjacentBatches(data []byte, position int64, s *Segment) (run []intactBatch) {
	previousEnd := int64(offsetUnknown)
	if position == 0 {
		previousEnd = s.Start
	}

	for {
		info, size, ok := parseIntactBatch(data[position:])
		if !ok {
			return run
		}

		b := intactBatch{position, size, info.BaseOffset, info.EndOffset(), previousEnd, offsetUnknown}
		position, previousEnd = position+size, b.end
		switch rest := data[position:]; {
		case position == s.Bytes || len(rest) == 0:
			b.nextBase = s.End
		case len(rest) >= 8:
			b.nextBase = int64(binary.BigEndian.Uint64(rest))
		}
		run = append(run, b)
	}
}

// parseIntactBatch reports whether data starts with a batch that a restore can append.
func parseIntactBatch(data []byte) (_ recordbatch.Info, bytes int64, ok bool) {
	size, ok := recordbatch.Size(data)
	if !ok || size > batchBytesMax || data[batchMagicAt] != batchMagic {
		return recordbatch.Info{}, 0, false
	}

	info, err := recordbatch.CheckStored(data[:size])
	return info, int64(size), err == nil && !info.Transactional
}

// endOfCorruptBatch returns the end offset in the header of data, if data has the length of one batch.
func endOfCorruptBatch(data []byte) int64 {
	if size, ok := recordbatch.Size(data); !ok || size != len(data) {
		return offsetUnknown
	}
	return int64(binary.BigEndian.Uint64(data)) + int64(binary.BigEndian.Uint32(data[batchLastOffsetDeltaAt:])) + 1
}
