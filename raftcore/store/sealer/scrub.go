package sealer

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// scrubCostPerFileBytesMin accounts for the reads of a small file's footer.
const scrubCostPerFileBytesMin = 64 << 10

// Scrubber verifies the live runs in file order. One goroutine at a time may use it.
type Scrubber struct {
	Sealer *Sealer
	file   uint32
	runs   []runindex.Run // what remains of the file
}

// Scrub verifies about bytesMax bytes from a position on, in the files up to lastFile, and reports any
// corruption. It returns the position at which to continue, or 0 at the end. After ErrAbandoned,
// that is the next file.
func (c *Scrubber) Scrub(pace Pace, from journal.Position, lastFile uint32, bytesMax int) (journal.Position, error) {
	s := c.Sealer
	var files []Usage
	for bytesMax > 0 {
		if c.file != from.Segment() {
			if files == nil {
				files = s.Usage()
			}

			i := slices.IndexFunc(files, func(u Usage) bool { return u.File >= from.Segment() })
			if i < 0 || files[i].File > lastFile {
				c.file = 0
				return 0, nil
			}

			runs, err := s.findLiveRuns(pace, files[i].File)
			if err != nil {
				return journal.PositionAt(files[i].File+1, 0), err
			}

			from = max(from, journal.PositionAt(files[i].File, 0))
			c.file = files[i].File
			c.runs = slices.DeleteFunc(runs, func(r runindex.Run) bool { return r.Directory.Position < from })
			bytesMax -= scrubCostPerFileBytesMin
		}

		reader := s.newFileReader(pace, c.file)
		for ; len(c.runs) > 0 && bytesMax > 0; c.runs = c.runs[1:] {
			if _, err := reader.eachLiveValue(c.runs[0], func(value) error { return nil }); err != nil {
				return journal.PositionAt(c.file+1, 0), err
			}
			bytesMax -= int(c.runs[0].Bytes)
		}

		if err := s.markDamaged(c.file, reader.damage); err != nil {
			return from, err
		}

		from = journal.PositionAt(c.file+1, 0)
		if len(c.runs) > 0 {
			from = c.runs[0].Directory.Position
		}
	}
	return from, nil
}

// LastFile returns the highest number that a sealed file has had.
func (s *Sealer) LastFile() uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextFile - 1
}
