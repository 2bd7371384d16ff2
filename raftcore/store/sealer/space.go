package sealer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// ApplyDeletions removes the deleted keys from the runs, and counts the freed bytes.
func (s *Sealer) ApplyDeletions(pace Pace) (err error) {
	for rest := s.Runs.AllDeletions(); !rest.IsEmpty() && err == nil; {
		err = pace(indexStepCost, func() error {
			_, err := s.edit(nil, func(v runindex.View, c *change) (err error) {
				c.growth, err = s.Runs.ApplyDeletions(v, c, &rest, s.Limits.stepRuns())
				return err
			})
			return err
		})
	}
	return err
}

// Usage is the space of a sealed file, without its footer.
type Usage struct {
	File                  uint32
	TotalBytes, LiveBytes int64
	// IsDamaged means that Rewrite must replace the file, however much of it is live.
	IsDamaged bool
}

// Usage lists the completely published files in ascending order. Its counts may only choose candidates
// for IsUnused and Rewrite.
func (s *Sealer) Usage() (all []Usage) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, id := range slices.Sorted(maps.Keys(s.files)) {
		if f := s.files[id]; !f.isBusy {
			all = append(all, Usage{id, f.totalBytes, f.liveBytes, f.isDamaged})
		}
	}
	return all
}

// IsUnused reports whether the index has no run of a file from Usage. Otherwise it corrects the count.
func (s *Sealer) IsUnused(pace Pace, id uint32) (bool, error) {
	runs, err := s.findLiveRuns(pace, id)
	if err != nil || len(runs) == 0 {
		return err == nil, err
	}

	// The runs can change until the lock is held.
	_, err = s.edit(nil, func(v runindex.View, c *change) error {
		f, _ := s.file(id)
		counted := f.liveBytes
		f.liveBytes = 0
		for _, run := range runs {
			err := s.Runs.EachRun(v, run.Range(), false, func(live runindex.Run) bool {
				if live.Directory == run.Directory {
					f.liveBytes += live.Bytes
				}
				return true
			})
			if err != nil {
				return err
			}
		}

		if f.liveBytes != counted {
			c.files[id] = f
		}
		return nil
	})
	return false, err
}

// Forget removes the records of unused files that have been dropped.
func (s *Sealer) Forget(ids []uint32) error {
	_, err := s.edit(nil, func(_ runindex.View, c *change) error {
		c.removed = ids
		return nil
	})
	return err
}

// Rewrite copies the live runs of the first few files into new ones. It returns the number of those
// files.
func (s *Sealer) Rewrite(pace Pace, ids []uint32) (n int, err error) {
	first, _ := s.file(ids[0])
	bytes, runs := first.liveBytes, first.runCount
	for n = 1; n < min(len(ids), s.Limits.MergedFiles); n++ {
		f, _ := s.file(ids[n])
		bytes, runs = bytes+f.liveBytes, runs+f.runCount
		if f.isInline != first.isInline || bytes > int64(s.Limits.FileBytes) || runs > mergedRunsMax {
			break
		}
	}
	return n, s.copyFiles(pace, ids[:n], 1)
}

// checkIdentity rejects the valid footer of another file, for example one copied from another node.
func (s *Sealer) checkIdentity(id uint32, listed []sealed.RunInfo) error {
	var bytes int64
	for _, run := range listed {
		bytes += run.Bytes()
	}

	if f, ok := s.file(id); ok && (f.runCount != len(listed) || f.totalBytes != bytes) {
		return fmt.Errorf("%w: sealed file %s has %d runs with %d bytes, but was written with %d and %d",
			journal.ErrDamaged, journal.SegmentFileName(id), len(listed), bytes, f.runCount, f.totalBytes)
	}
	return nil
}

// findLiveRuns returns the runs that the index has in a file, in file order. If the file's footer is
// unreadable, it has to search all runs.
func (s *Sealer) findLiveRuns(pace Pace, id uint32) (live []runindex.Run, err error) {
	listed, err := s.newFileReader(pace, id).readFooter()
	if err == nil {
		err = s.checkIdentity(id, listed)
	}
	if err != nil && !isCorruption(err) {
		return nil, err
	}

	if err := s.markDamaged(id, err); err != nil {
		return nil, err
	}

	rest := []runindex.Range{{Hi: keySpaceEnd}}
	if err == nil {
		rest = rest[:0]
		for _, run := range listed {
			rest = append(rest, runindex.Span{Series: run.Series, First: run.First, Last: run.Last}.Range())
		}
	}

	for err = nil; len(rest) > 0 && err == nil; {
		err = s.readIndex(pace, func(v runindex.View) error {
			for i := 0; i < s.Limits.stepRuns() && len(rest) > 0; i++ {
				runs, err := s.Runs.TakeRuns(v, &rest[0], s.Limits.stepRuns())
				if err != nil {
					return err
				}

				live = append(live, slices.DeleteFunc(runs, func(r runindex.Run) bool { return r.File() != id })...)
				if rest[0].IsEmpty() {
					rest = rest[1:]
				}
			}
			return nil
		})
	}

	slices.SortFunc(live, func(a, b runindex.Run) int {
		return cmp.Or(cmp.Compare(a.Directory.Position, b.Directory.Position), cmp.Compare(a.First, b.First))
	})
	return live, err
}
