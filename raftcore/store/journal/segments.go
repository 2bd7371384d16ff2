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

// filesMax is how many segments have an open file at a time: a terabyte has 16,000.
const filesMax = 256

// segment is one file of the journal.
type segment struct {
	id    uint32
	bytes atomic.Int64
	file  File   // nil = closed
	users int    // while there are any it stays open
	used  uint64 // when it was last opened, in openings
}

// segments are the files of a journal.
type segments struct {
	fs FS

	mu       sync.Mutex
	all      map[uint32]*segment
	openings uint64
	opened   int
	oldest   *Pin
	newest   *Pin
}

// Pin keeps segments readable that are dropped after it was taken. Pins form a chain, and those taken without a drop between them
// are one.
type Pin struct {
	holders int
	dropped []uint32 // at its end
	next    *Pin
}

func newSegments(fs FS) segments {
	first := new(Pin)
	return segments{fs: fs, all: map[uint32]*segment{}, oldest: first, newest: first}
}

// find lists the segments that there are, in order.
func (s *segments) find() ([]uint32, error) {
	files, err := s.fs.List()
	if err != nil {
		return nil, err
	}
	ids := make([]uint32, 0, len(files))
	for name, bytes := range files { // sorted below: the order of the map must not show
		digits, ok := strings.CutSuffix(name, ".seg")
		id, err := strconv.ParseUint(digits, 10, 32)
		if !ok || err != nil || Name(uint32(id)) != name {
			return nil, fmt.Errorf("%w: file %q is not a journal segment", ErrForeign, name)
		}
		found := &segment{id: uint32(id)}
		found.bytes.Store(bytes)
		s.all[found.id] = found
		ids = append(ids, found.id)
	}
	slices.Sort(ids)
	return ids, nil
}

// create makes a segment, whose name is durable then. It is open until it is released.
func (s *segments) create(id uint32) (*segment, error) {
	s.mu.Lock()
	s.all[id] = &segment{id: id}
	s.mu.Unlock()
	created, err := s.open(id)
	if err != nil {
		return nil, err
	}
	return created, s.fs.SyncDir()
}

// open returns a segment whose file is open until it is released.
func (s *segments) open(id uint32) (*segment, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.all[id]
	if found == nil {
		return nil, fmt.Errorf("%w: journal segment %s is missing", ErrDamaged, Name(id))
	}
	if found.file == nil {
		if err := s.makeRoom(); err != nil {
			return nil, err
		}
		file, err := s.fs.Open(Name(id))
		if err != nil {
			return nil, err
		}
		found.file = file
		s.opened++
	}
	s.openings++
	found.users++
	found.used = s.openings
	return found, nil
}

func (s *segments) release(of *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	of.users--
}

// makeRoom closes the file that was opened longest ago, if there are too many.
func (s *segments) makeRoom() error {
	if s.opened < filesMax {
		return nil
	}
	var idle *segment
	for _, candidate := range s.all { // any order gives the same: used differs
		if candidate.file != nil && candidate.users == 0 && (idle == nil || candidate.used < idle.used) {
			idle = candidate
		}
	}
	return s.shut(idle)
}

func (s *segments) shut(of *segment) error {
	if of == nil || of.file == nil {
		return nil
	}
	file := of.file
	of.file = nil
	s.opened--
	return file.Close()
}

// Segment is what a caller may know of a segment.
type Segment struct {
	ID    uint32
	Bytes int64
}

// Segments returns the segments that were not dropped, in order.
func (s *segments) Segments() []Segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Segment, 0, len(s.all))
	for id, segment := range s.all { // sorted below: the order of the map must not show
		list = append(list, Segment{id, segment.bytes.Load()})
	}
	slices.SortFunc(list, func(a, b Segment) int { return int(a.ID) - int(b.ID) })
	return slices.DeleteFunc(list, func(l Segment) bool { return s.isDropped(l.ID) })
}

func (s *segments) isDropped(id uint32) bool {
	for p := s.oldest; p != nil; p = p.next {
		if slices.Contains(p.dropped, id) {
			return true
		}
	}
	return false
}

// Bytes returns how much the files hold, with those that are only pinned.
func (s *segments) Bytes() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, segment := range s.all { // a sum has no order
		sum += segment.bytes.Load()
	}
	return sum
}

// Pin keeps all that can be read now readable until it is given back with Unpin.
func (s *segments) Pin() *Pin {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest.holders++
	return s.newest
}

// Unpin gives a Pin back.
func (s *segments) Unpin(p *Pin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.holders--
}

// Drop says that nobody will pin these segments again to read them. Clean deletes them.
func (s *segments) Drop(ids ...uint32) {
	if len(ids) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest.dropped = append(s.newest.dropped, ids...)
	s.newest.next = new(Pin)
	s.newest = s.newest.next
}

// Keeps says whether a Pin keeps files of dropped segments from being deleted.
func (s *segments) Keeps(p *Pin) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p.next != nil
}

// Clean deletes the files of dropped segments that no pin keeps. Gigabytes take a file system seconds: nobody who reads or appends
// waits for that.
func (s *segments) Clean() error {
	ids, err := s.forgetUnpinned()
	for i := 0; i < len(ids) && err == nil; i++ {
		err = s.fs.Remove(Name(ids[i]))
	}
	return err
}

// forgetUnpinned closes the dropped segments that no pin keeps, and returns them.
func (s *segments) forgetUnpinned() (ids []uint32, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s.oldest.holders == 0 && s.oldest.next != nil; s.oldest = s.oldest.next {
		ids = append(ids, s.oldest.dropped...)
	}
	for _, id := range ids {
		err = errors.Join(err, s.shut(s.all[id]))
		delete(s.all, id)
	}
	return ids, err
}

func (s *segments) closeAll() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, segment := range s.all { // all are closed, in whatever order
		errs = append(errs, s.shut(segment))
	}
	return errors.Join(errs...)
}
