package sealer

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// mergedRunsMax bounds the memory of a merge, to about 20 MiB.
const mergedRunsMax = 200_000

// mergeTier returns the tier in which a file waits for a merge, or 0 if it does not wait. Only files of
// one tier are merged together.
type mergeTier func(file) int

// shortRunTier is the mergeTier of the files with short runs.
func shortRunTier(f file) int { return f.level }

// smallFileTier is the mergeTier of the files that are small, although their runs need no merge. The
// sizes of neighboring tiers differ by the factor Limits.MergedFiles, and tier 1 has the largest files.
// A merge thus moves its bytes up by a tier, so they are copied about once per tier.
//
// The tier is not stored, so it also covers the files of an earlier release.
func (l Limits) smallFileTier(f file) (tier int) {
	if f.level > 0 {
		return 0
	}

	for bound := l.smallFileBytes(); f.totalBytes < bound; bound /= int64(l.MergedFiles) {
		tier++
	}
	return tier
}

// chooseFilesToMerge returns the oldest files of the first tier that has enough.
func (s *Sealer) chooseFilesToMerge(r Round, tierOf mergeTier) []uint32 {
	type class struct {
		tier     int
		isInline bool
	}
	type candidate struct {
		class
		id    uint32
		runs  int
		bytes int64
	}
	type group struct {
		ids   []uint32
		runs  int
		bytes int64
	}

	var waiting []candidate
	s.mu.Lock()
	for id, f := range s.files { // sorted below, so the order does not matter
		if tier := tierOf(f); tier > 0 && f.liveBytes > 0 && !f.isBusy && !f.wasMerged {
			waiting = append(waiting, candidate{class{tier, f.isInline}, id, f.runCount, f.liveBytes})
		}
	}
	s.mu.Unlock()

	slices.SortFunc(waiting, func(a, b candidate) int { return cmp.Compare(a.id, b.id) })
	groups := map[class]group{}
	for _, c := range waiting {
		if r.SkipsFile(c.id) {
			continue
		}

		g := groups[c.class]
		g = group{append(g.ids, c.id), g.runs + c.runs, g.bytes + c.bytes}
		groups[c.class] = g

		isEnough := len(g.ids) >= s.Limits.MergedFiles || len(g.ids) > 1 && g.runs >= mergedRunsMax
		if isEnough && g.bytes <= r.RoomBytes/2 {
			return g.ids
		}
	}
	return nil
}

// merge takes the result of chooseFilesToMerge.
func (s *Sealer) merge(pace Pace, sources []uint32) error {
	first, _ := s.file(sources[0])
	err := s.copyFiles(pace, sources, first.level+1)

	// Runs that are corrupt or have changed meanwhile stay behind, until garbage collection rewrites
	// their file.
	for i := 0; i < len(sources) && err == nil; i++ {
		err = s.updateFile(sources[i], func(f *file) { f.level, f.wasMerged = 0, true })
	}
	return err
}

// copyFiles copies the live runs of some files, which must all be inline or all not, into new files.
func (s *Sealer) copyFiles(pace Pace, sources []uint32, level int) error {
	if err := s.ApplyDeletions(pace); err != nil {
		return err
	}

	var runs []runindex.Run
	readers := map[uint32]*fileReader{}
	for _, id := range sources {
		live, err := s.findLiveRuns(pace, id)
		if err != nil {
			return err
		}

		runs = append(runs, live...)
		readers[id] = s.newFileReader(pace, id)
	}
	if len(runs) == 0 {
		return nil
	}

	slices.SortFunc(runs, runindex.CompareRuns)
	p := &packer{
		pace: pace, source: fileSource{s.Runs, sources}, level: level, fileBytes: int64(s.Limits.FileBytes),
		isInline: s.Runs.Layout.IsInline(runs[0].Series),
	}

	return s.pack(p, func() error {
		for _, run := range runs {
			if err := p.copyRun(readers[run.File()], run); err != nil {
				return err
			}
		}
		return nil
	})
}

func (p *packer) copyRun(from *fileReader, run runindex.Run) error {
	var rows []value
	isReadable, err := from.eachLiveValue(run, func(v value) error {
		if v.isRow {
			rows = append(rows, v)
			return nil
		}
		return p.addEntry(run.Series, v)
	})

	if err != nil || !isReadable || !p.isInline {
		return err
	}
	return p.addRows(run.Span, rows)
}
