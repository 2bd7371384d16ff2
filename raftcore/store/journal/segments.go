package journal

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// openFilesMax limits the number of open segment files. A terabyte takes about 16,000 segments.
const openFilesMax = 256

// segment is one file of the journal.
type segment struct {
	id      uint32
	bytes   atomic.Int64
	file    File   // nil while closed
	refs    int    // the file stays open while this is positive
	lastUse uint64 // value of segments.useClock at the last use, for LRU eviction
}

// segments tracks the segment files of a journal, their open descriptors and the pins on them.
type segments struct {
	fs FS

	mu        sync.Mutex
	byID      map[uint32]*segment
	useClock  uint64
	openFiles int
	oldestPin *Pin
	newestPin *Pin
}

// Pin is a reader's hold on the journal: segments dropped after the pin was taken stay readable.
// Pins form a linked list from oldest to newest. All callers that pin between two consecutive drops
// share one Pin.
type Pin struct {
	holders         int
	droppedSegments []uint32 // segments dropped while this was the newest pin
	next            *Pin
}

func newSegments(fs FS) segments {
	first := new(Pin)
	return segments{fs: fs, byID: map[uint32]*segment{}, oldestPin: first, newestPin: first}
}

// discoverSegments registers the segments in the directory and returns their numbers in ascending
// order.
func (s *segments) discoverSegments() ([]uint32, error) {
	files, err := s.fs.List()
	if err != nil {
		return nil, err
	}
	ids := make([]uint32, 0, len(files))
	for name, bytes := range files { // map order does not matter: ids is sorted below
		digits, ok := strings.CutSuffix(name, ".seg")
		id, err := strconv.ParseUint(digits, 10, 32)
		if !ok || err != nil || Name(uint32(id)) != name {
			return nil, fmt.Errorf("%w: file %q is not a journal segment", ErrForeignDirectory, name)
		}
		found := &segment{id: uint32(id)}
		found.bytes.Store(bytes)
		s.byID[found.id] = found
		ids = append(ids, found.id)
	}
	slices.Sort(ids)
	return ids, nil
}

// create creates a segment file and fsyncs the directory. The caller must release the segment.
func (s *segments) create(id uint32) (*segment, error) {
	s.mu.Lock()
	s.byID[id] = &segment{id: id}
	s.mu.Unlock()
	created, err := s.open(id)
	if err != nil {
		return nil, err
	}
	return created, s.fs.SyncDir()
}

// open returns a segment with its file open. The file stays open at least until release.
func (s *segments) open(id uint32) (*segment, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.byID[id]
	if found == nil {
		return nil, fmt.Errorf("%w: journal segment %s is missing", ErrDamaged, Name(id))
	}
	if found.file == nil {
		if err := s.evictIdleFile(); err != nil {
			return nil, err
		}
		file, err := s.fs.Open(Name(id))
		if err != nil {
			return nil, err
		}
		found.file = file
		s.openFiles++
	}
	s.useClock++
	found.refs++
	found.lastUse = s.useClock
	return found, nil
}

func (s *segments) release(of *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of.refs--
}

// evictIdleFile closes the least recently used idle file if openFilesMax files are open.
func (s *segments) evictIdleFile() error {
	if s.openFiles < openFilesMax {
		return nil
	}
	var idle *segment
	for _, candidate := range s.byID { // map order does not matter: lastUse is unique
		if candidate.file != nil && candidate.refs == 0 && (idle == nil || candidate.lastUse < idle.lastUse) {
			idle = candidate
		}
	}
	return s.closeFile(idle)
}

func (s *segments) closeFile(of *segment) error {
	if of == nil || of.file == nil {
		return nil
	}
	file := of.file
	of.file = nil
	s.openFiles--
	return file.Close()
}

// Segment holds the number and size of a segment.
type Segment struct {
	ID    uint32
	Bytes int64
}

// Segments returns the segments that have not been dropped, in ascending order.
func (s *segments) Segments() []Segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Segment, 0, len(s.byID))
	for id, segment := range s.byID { // map order does not matter: list is sorted below
		list = append(list, Segment{id, segment.bytes.Load()})
	}
	slices.SortFunc(list, func(a, b Segment) int { return int(a.ID) - int(b.ID) })
	return slices.DeleteFunc(list, func(l Segment) bool { return s.isDropped(l.ID) })
}

func (s *segments) isDropped(id uint32) bool {
	for p := s.oldestPin; p != nil; p = p.next {
		if slices.Contains(p.droppedSegments, id) {
			return true
		}
	}
	return false
}

// Bytes returns the total size of the segments, including dropped ones that are not yet deleted.
func (s *segments) Bytes() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, segment := range s.byID { // map order does not affect the sum
		sum += segment.bytes.Load()
	}
	return sum
}

// Pin keeps every value that is readable now readable until Unpin is called.
func (s *segments) Pin() *Pin {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newestPin.holders++
	return s.newestPin
}

// Unpin releases a Pin.
func (s *segments) Unpin(p *Pin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.holders--
}

// Drop marks segments as no longer needed. Existing pins keep them readable; Clean deletes them
// once those pins are released.
func (s *segments) Drop(ids ...uint32) {
	if len(ids) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newestPin.droppedSegments = append(s.newestPin.droppedSegments, ids...)
	s.newestPin.next = new(Pin)
	s.newestPin = s.newestPin.next
}

// BlocksDeletion reports whether p prevents dropped segments from being deleted.
func (s *segments) BlocksDeletion(p *Pin) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p.next != nil
}

// Clean deletes the files of dropped segments that are no longer pinned. Deleting gigabytes can
// take seconds, so it does so without holding the lock that reads and appends need.
func (s *segments) Clean() error {
	ids, err := s.detachUnpinned()
	for i := 0; i < len(ids) && err == nil; i++ {
		err = s.fs.Remove(Name(ids[i]))
	}
	return err
}

// detachUnpinned closes and unregisters the dropped segments that are no longer pinned, and returns
// their numbers.
func (s *segments) detachUnpinned() (ids []uint32, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s.oldestPin.holders == 0 && s.oldestPin.next != nil; s.oldestPin = s.oldestPin.next {
		ids = append(ids, s.oldestPin.droppedSegments...)
	}
	for _, id := range ids {
		err = errors.Join(err, s.closeFile(s.byID[id]))
		delete(s.byID, id)
	}
	return ids, err
}

func (s *segments) closeAll() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, segment := range s.byID { // the order of closing does not matter
		errs = append(errs, s.closeFile(segment))
	}
	return errors.Join(errs...)
}
