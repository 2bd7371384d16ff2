package sealer

import "github.com/multiraftd/multiraftd/raftcore/store/journal"

// NewFileScrubber reads the new files from the disk that were verified only in the page cache. After a
// restart, those that remain are left to the Scrubber. One goroutine at a time may use it.
type NewFileScrubber struct {
	Scrubber
	next journal.Position // 0 between files
}

// ScrubNext verifies about bytesMax bytes of the oldest such file, and reports any corruption. After
// ErrAbandoned, it continues with the next file.
func (c *NewFileScrubber) ScrubNext(pace Pace, bytesMax int) (err error) {
	if c.next == 0 {
		id, ok := c.Sealer.takeUnreadFile()
		if !ok {
			return nil
		}

		// If the file is missing, Scrub reports its runs.
		if err := c.Sealer.journal.Evict(id); err != nil && !isCorruption(err) {
			return abandoned(err)
		}
		c.next = journal.PositionAt(id, 0)
	}

	id := c.next.Segment()
	c.next, err = c.Scrub(pace, c.next, id, bytesMax)
	if c.next.Segment() != id {
		c.next = 0
	}
	return err
}

func (s *Sealer) addUnreadFile(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if _, exists := s.files[id]; exists {
		s.unreadFiles = append(s.unreadFiles, id)
	}
}

func (s *Sealer) takeUnreadFile() (id uint32, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.unreadFiles) == 0 {
		return 0, false
	}
	id, s.unreadFiles = s.unreadFiles[0], s.unreadFiles[1:]
	return id, true
}
