package sealer

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// mergedRunsMax bounds the memory of a merge, to about 20 MiB.
const mergedRunsMax = 200_000

// chooseFilesToMerge returns the oldest files of the first level that has enough, and that level.
func (s *Sealer) chooseFilesToMerge(r Round) (ids []uint32, level int) {
	s.mu.Lock()
	waiting := map[uint32]file{}
	for id, f := range s.files { // fills a map, so the order does not matter
		if f.level > 0 && f.liveBytes > 0 && !f.isBusy {
			waiting[id] = f
		}
	}
	s.mu.Unlock()

	type class struct {
		level    int
		isInline bool
	}
	type group struct {
		ids   []uint32
		runs  int
		bytes int64
	}

	groups := map[class]group{}
	for _, id := range slices.Sorted(maps.Keys(waiting)) {
		if r.SkipsFile(id) {
			continue
		}

		f := waiting[id]
		c := class{f.level, f.isInline}
		g := groups[c]
		g = group{append(g.ids, id), g.runs + f.runCount, g.bytes + f.liveBytes}
		groups[c] = g

		isEnough := len(g.ids) >= s.Limits.MergedFiles || len(g.ids) > 1 && g.runs >= mergedRunsMax
		if isEnough && g.bytes <= r.RoomBytes/2 {
			return g.ids, f.level
		}
	}
	return nil, 0
}

func (s *Sealer) merge(pace Pace, sources []uint32, level int) error {
	err := s.copyFiles(pace, sources, level+1)

	// Runs that have changed meanwhile stay behind, until garbage collection rewrites their file.
	for i := 0; i < len(sources) && err == nil; i++ {
		err = s.updateFile(sources[i], func(f *file) { f.level = 0 })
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
