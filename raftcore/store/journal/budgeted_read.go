package journal

import (
	"iter"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// CachedReader is a File that can read without waiting for the disk.
type CachedReader interface {
	// ReadCached reads the prefix of b that is in the page cache, and returns its length. It returns
	// 0 if the file system cannot distinguish cached data.
	ReadCached(b []byte, offset int64) int
}

// BudgetedReader reads values from the page cache if it can, and otherwise within a disk budget. It
// is not safe for concurrent use, and its owner must call Pin before it reads, and Close before Unpin.
type BudgetedReader struct {
	journal  *Journal
	budget   *diskbudget.Budget
	priority diskbudget.Priority
	loaded   []extent // read ahead by the latest step

	// The file of the latest read stays open, so that further cached reads from it take no lock.
	segment *segment
	file    CachedReader // nil if the file is not one
}

// extent is a byte range of one segment.
type extent struct{ from, to Position }

// NewBudgetedReader returns a reader that charges its uncached reads to budget.
func (j *Journal) NewBudgetedReader(budget *diskbudget.Budget, p diskbudget.Priority) *BudgetedReader {
	return &BudgetedReader{journal: j, budget: budget, priority: p}
}

// ReadUnverified is like Journal.ReadUnverified. upcoming lists the values that the caller will read
// next, and may be nil. If s is not cached, some of them are loaded concurrently with it.
func (r *BudgetedReader) ReadUnverified(dst []byte, s ValueSpan, offset int, upcoming iter.Seq[ValueSpan]) error {
	if err := s.checkRange(offset, len(dst)); err != nil {
		return err
	}

	r.journal.pageCacheBypass.recordRead(s)
	return r.readAt(dst, s.Position+Position(offset), upcoming)
}

// Close releases the file of the latest read.
func (r *BudgetedReader) Close() {
	if r.segment != nil {
		r.journal.releaseSegment(r.segment)
	}
	r.segment, r.file = nil, nil
}

func (r *BudgetedReader) readAt(b []byte, at Position, upcoming iter.Seq[ValueSpan]) error {
	end := at + Position(len(b))
	if slices.ContainsFunc(r.loaded, func(e extent) bool { return e.from <= at && end <= e.to }) {
		return r.journal.readAtPosition(b, at)
	}

	for len(b) > 0 {
		// A cache miss makes the kernel start the read outside the budget, so ask for little.
		n := r.readCached(b[:min(len(b), diskbudget.StepBytes)], at)
		if n == 0 {
			limit := r.budget.StepLimit(r.priority)
			n = min(len(b), limit.Bytes)
			if err := r.readStep(b[:n], at, upcoming, limit); err != nil {
				return err
			}
		}

		b = b[n:]
		at += Position(n)
	}
	return nil
}

// readStep reads b from the disk, and loads as many upcoming values as fit within limit.
func (r *BudgetedReader) readStep(b []byte, at Position, upcoming iter.Seq[ValueSpan], limit diskbudget.Cost) error {
	cost := r.planReadAhead(upcoming, diskbudget.Cost{Ops: 1, Bytes: len(b)}, limit)

	return r.budget.Do(r.priority, cost, func() error {
		for _, e := range r.loaded {
			r.journal.Prefetch(ValueSpan{Position: e.from, Length: uint32(e.to - e.from)})
		}

		err := r.journal.readAtPosition(b, at)
		var last [1]byte
		for _, e := range r.loaded {
			// This only waits for the prefetch. The later read of the value reports any error.
			_ = r.journal.readAtPosition(last[:], e.to-1)
		}
		return err
	})
}

// planReadAhead fills r.loaded, and returns cost with that work added. Values in neighboring disk
// blocks share one request.
func (r *BudgetedReader) planReadAhead(upcoming iter.Seq[ValueSpan], cost, limit diskbudget.Cost) diskbudget.Cost {
	r.loaded = r.loaded[:0]
	if upcoming == nil {
		return cost
	}

	for s := range upcoming {
		end := s.End()
		last := len(r.loaded) - 1
		isAdjacent := last >= 0 && r.loaded[last].to <= s.Position && s.Position < r.loaded[last].to+blockBytes

		switch {
		case cost.Bytes+int(s.Length) > limit.Bytes:
			return cost
		case isAdjacent:
			cost.Bytes += int(end - r.loaded[last].to)
			r.loaded[last].to = end
		case cost.Ops < limit.Ops:
			cost.Ops++
			cost.Bytes += int(s.Length)
			r.loaded = append(r.loaded, extent{s.Position, end})
		default:
			return cost
		}
	}
	return cost
}

// readCached returns 0 after an error, because the caller then does a normal read, which reports it.
func (r *BudgetedReader) readCached(b []byte, at Position) int {
	if r.segment == nil || r.segment.id != at.Segment() {
		r.Close()
		segment, err := r.journal.acquireSegment(at.Segment())
		if err != nil {
			return 0
		}

		r.segment = segment
		r.file, _ = segment.file.(CachedReader)
	}

	if r.file == nil {
		return 0
	}
	return r.file.ReadCached(b, at.Offset())
}
