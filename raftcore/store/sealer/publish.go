package sealer

import (
	"bytes"
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// source is where a round has read its values.
type source interface {
	// release reports whether v still has the values of run there. If so, it adds the writes to c that
	// remove their plain keys.
	release(v runindex.View, run newRun, c *change) (bool, error)
}

// publish adds a file and its runs to the index. It returns the number of runs that it has left out.
func (s *Sealer) publish(o *output, f file, from source) (skipped int, err error) {
	s.Runs.Enable()
	_, err = s.edit(nil, func(_ runindex.View, c *change) error {
		c.files[o.id] = f
		return nil
	})

	// A deletion from before the values were written must not keep their runs out.
	if err == nil {
		err = s.ApplyDeletions(o.pace)
	}

	for rest := o.runs; len(rest) > 0 && err == nil; {
		n, keys := 0, 0
		for ; n < min(len(rest), s.Limits.stepRuns()) && keys < s.Limits.StepKeys; n++ {
			keys += rest[n].count
		}

		err = o.pace(indexStepCost, func() error {
			published, err := s.publishRuns(slices.Clone(rest[:n]), from)
			skipped += n - published
			return err
		})
		rest = rest[n:]
	}

	return skipped, errors.Join(err, s.updateFile(o.id, func(f *file) { f.isBusy = false }))
}

// publishRuns must not read the index while commits wait, so it checks in two overlapping parts. The
// view shows the changes before it was taken, and commits mark the ranges that they change later.
func (s *Sealer) publishRuns(runs []newRun, from source) (published int, err error) {
	for {
		var watched []runindex.Range
		for _, run := range runs {
			watched = append(watched, run.replaces.Range())
		}

		changed, err := s.edit(watched, func(v runindex.View, c *change) (err error) {
			published, err = s.replaceSources(v, c, runs, from)
			return err
		})
		if err != nil || len(changed) == 0 {
			return published, err
		}

		for _, i := range slices.Backward(changed) {
			runs = slices.Delete(runs, i, i+1)
		}
	}
}

func (s *Sealer) replaceSources(v runindex.View, c *change, runs []newRun, from source) (int, error) {
	var removed []runindex.Range
	var added []runindex.Run
	for _, run := range runs {
		deleted, err := s.Runs.PendingDeletions(v, run.replaces.Series)
		if err != nil {
			return 0, err
		}
		if !slices.Equal(run.replaces.Without(deleted), []runindex.Span{run.replaces}) {
			continue
		}

		isCurrent, err := from.release(v, run, c)
		if err != nil {
			return 0, err
		}
		if isCurrent {
			removed = append(removed, run.replaces.Range())
		}
		if isCurrent && run.count > 0 {
			added = append(added, run.Run)
		}
	}

	growth, err := s.Runs.Replace(v, c, removed, added)
	c.growth = growth
	return len(removed), err
}

// plainSource is the values in the index, and those in one journal segment unless that is 0.
type plainSource struct {
	runs    *runindex.Index
	segment uint32
}

// release compares the digests. That is enough for a pointer, because a closed segment only loses them.
func (p plainSource) release(v runindex.View, run newRun, c *change) (bool, error) {
	isInline := p.runs.Layout.IsInline(run.Series)
	d, whole := newDigester(), run.Range()
	var keys [][]byte
	isCurrent := true

	err := v.Scan(whole.Lo, whole.Hi, false, func(key, data []byte) bool {
		span, isPointer := journal.ParsePointer(data)
		switch {
		case len(key) != len(whole.Lo) || isPointer && (isInline || span.Position.Segment() != p.segment):
			isCurrent = false
		case isPointer:
			d.addEntry(runindex.SuffixOf(key), int(span.Length), span.Checksum)
		default:
			value{suffix: runindex.SuffixOf(key), data: data, isRow: isInline, checksum: sealed.Checksum(data)}.addTo(d)
		}

		keys = append(keys, bytes.Clone(key))
		return isCurrent
	})

	// Rows have gaps, so a new run could not replace an old one.
	if err == nil && isInline {
		err = p.runs.EachRun(v, whole, false, func(runindex.Run) bool {
			isCurrent = false
			return false
		})
	}
	if err != nil || !isCurrent || d.finish() != run.digest {
		return false, err
	}

	// A range deletion makes the index compact the range. That costs too much, except to free entries.
	if p.segment == 0 && !isInline {
		c.DeleteRange(whole.Lo, whole.Hi)
		return true, nil
	}

	for _, key := range keys {
		c.Delete(key)
	}
	if !isInline {
		c.vacated = append(c.vacated, whole)
	}
	return true, nil
}

// fileSource is some sealed files, which can only lose runs.
type fileSource struct {
	runs  *runindex.Index
	files []uint32
}

func (f fileSource) release(v runindex.View, run newRun, _ *change) (bool, error) {
	next, isCovered := run.replaces.First, false
	err := f.runs.EachRun(v, run.replaces.Range(), false, func(old runindex.Run) bool {
		continues := old.First <= next && slices.Contains(f.files, old.File())
		next, isCovered = old.Last+1, continues && old.Last >= run.replaces.Last
		return continues
	})
	return isCovered, err
}
