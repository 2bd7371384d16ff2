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

// openFilesMax limits the number of open segment files. Without it, a 1 TB journal would need about
// 16,000 file descriptors.
const openFilesMax = 256

// segment is one file of the journal.
type segment struct {
	id          uint32
	sizeBytes   atomic.Int64
	file        File   // nil while closed
	refCount    int    // number of users; the file stays open while there are any
	lastUseTick uint64 // value of segmentRegistry.useTick at the last use, for LRU eviction
}

// segmentRegistry tracks the segment files of a journal, their open descriptors and the pins on
// them.
type segmentRegistry struct {
	fs FS

	mu            sync.Mutex
	byID          map[uint32]*segment
	useTick       uint64
	openFileCount int
	oldestPin     *SegmentPin
	newestPin     *SegmentPin
}

// SegmentPin keeps segment files readable, even if Drop is called for them after the pin was taken.
//
// Pins form a linked list from oldest to newest. Readers share the newest pin. Each Drop call
// starts a new one.
type SegmentPin struct {
	holderCount     int
	droppedSegments []uint32 // segments dropped while this was the newest pin
	newerPin        *SegmentPin
}

func newSegmentRegistry(fs FS) segmentRegistry {
	first := new(SegmentPin)
	return segmentRegistry{fs: fs, byID: map[uint32]*segment{}, oldestPin: first, newestPin: first}
}

// discoverSegments registers the segments in the directory and returns their numbers in ascending
// order.
func (s *segmentRegistry) discoverSegments() ([]uint32, error) {
	files, err := s.fs.List()
	if err != nil {
		return nil, err
	}

	ids := make([]uint32, 0, len(files))
	for name, bytes := range files { // map order does not matter: ids is sorted below
		digits, ok := strings.CutSuffix(name, ".seg")
		id, err := strconv.ParseUint(digits, 10, 32)
		if !ok || err != nil || SegmentFileName(uint32(id)) != name {
			return nil, fmt.Errorf("%w: file %q is not a journal segment", ErrForeignDirectory, name)
		}

		found := &segment{id: uint32(id)}
		found.sizeBytes.Store(bytes)
		s.byID[found.id] = found
		ids = append(ids, found.id)
	}

	slices.Sort(ids)
	return ids, nil
}

// createSegment creates a segment file and fsyncs the directory. The caller must release the
// segment.
func (s *segmentRegistry) createSegment(id uint32) (*segment, error) {
	s.mu.Lock()
	s.byID[id] = &segment{id: id}
	s.mu.Unlock()
	created, err := s.acquireSegment(id)
	if err != nil {
		return nil, err
	}
	return created, s.fs.SyncDir()
}

// acquireSegment opens a segment's file if necessary and returns the segment. The file stays open
// until the caller passes the segment to releaseSegment.
func (s *segmentRegistry) acquireSegment(id uint32) (*segment, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	found := s.byID[id]
	if found == nil {
		return nil, fmt.Errorf("%w: journal segment %s is missing", ErrDamaged, SegmentFileName(id))
	}

	if found.file == nil {
		if err := s.evictIdleFile(); err != nil {
			return nil, err
		}

		file, err := s.fs.Open(SegmentFileName(id))
		if err != nil {
			return nil, err
		}

		found.file = file
		s.openFileCount++
	}

	s.useTick++
	found.refCount++
	found.lastUseTick = s.useTick
	return found, nil
}

func (s *segmentRegistry) releaseSegment(seg *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seg.refCount--
}

// evictIdleFile closes the least recently used idle file if openFilesMax files are open.
func (s *segmentRegistry) evictIdleFile() error {
	if s.openFileCount < openFilesMax {
		return nil
	}

	var idle *segment
	for _, candidate := range s.byID { // map order does not matter: lastUseTick is unique
		if candidate.file != nil && candidate.refCount == 0 &&
			(idle == nil || candidate.lastUseTick < idle.lastUseTick) {
			idle = candidate
		}
	}

	return s.closeFile(idle)
}

func (s *segmentRegistry) closeFile(seg *segment) error {
	if seg == nil || seg.file == nil {
		return nil
	}
	file := seg.file
	seg.file = nil
	s.openFileCount--
	return file.Close()
}

// SegmentInfo holds the number and size of a segment.
type SegmentInfo struct {
	ID        uint32
	SizeBytes int64
}

// Segments returns the segments that have not been dropped, in ascending order.
func (s *segmentRegistry) Segments() []SegmentInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]SegmentInfo, 0, len(s.byID))
	for id, segment := range s.byID { // map order does not matter: list is sorted below
		list = append(list, SegmentInfo{id, segment.sizeBytes.Load()})
	}
	slices.SortFunc(list, func(a, b SegmentInfo) int { return int(a.ID) - int(b.ID) })
	return slices.DeleteFunc(list, func(l SegmentInfo) bool { return s.isDropped(l.ID) })
}

func (s *segmentRegistry) isDropped(id uint32) bool {
	for p := s.oldestPin; p != nil; p = p.newerPin {
		if slices.Contains(p.droppedSegments, id) {
			return true
		}
	}
	return false
}

// Bytes returns the total size of the segments, including dropped ones that are not yet deleted.
func (s *segmentRegistry) Bytes() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, segment := range s.byID { // map order does not affect the sum
		sum += segment.sizeBytes.Load()
	}
	return sum
}

// Pin prevents the current segments from being deleted until Unpin is called.
func (s *segmentRegistry) Pin() *SegmentPin {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newestPin.holderCount++
	return s.newestPin
}

// Unpin releases a SegmentPin.
func (s *segmentRegistry) Unpin(p *SegmentPin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.holderCount--
}

// Drop marks segments as no longer needed. A caller that has already called Pin can still read
// them. DeleteDropped deletes the segments once all such callers have called Unpin.
func (s *segmentRegistry) Drop(ids ...uint32) {
	if len(ids) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newestPin.droppedSegments = append(s.newestPin.droppedSegments, ids...)
	s.newestPin.newerPin = new(SegmentPin)
	s.newestPin = s.newestPin.newerPin
}

// BlocksDeletion reports whether p prevents dropped segments from being deleted.
func (s *segmentRegistry) BlocksDeletion(p *SegmentPin) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p.newerPin != nil
}

// DeleteDropped deletes the files of dropped segments that are no longer pinned. Deleting gigabytes
// can take seconds, so it does not hold the lock that reads and appends need.
func (s *segmentRegistry) DeleteDropped() error {
	ids, err := s.unregisterDroppedSegments()
	for i := 0; i < len(ids) && err == nil; i++ {
		err = s.fs.Remove(SegmentFileName(ids[i]))
	}
	return err
}

// unregisterDroppedSegments closes and unregisters the dropped segments that are no longer pinned,
// and returns their numbers.
func (s *segmentRegistry) unregisterDroppedSegments() (ids []uint32, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for ; s.oldestPin.holderCount == 0 && s.oldestPin.newerPin != nil; s.oldestPin = s.oldestPin.newerPin {
		ids = append(ids, s.oldestPin.droppedSegments...)
	}

	for _, id := range ids {
		err = errors.Join(err, s.closeFile(s.byID[id]))
		delete(s.byID, id)
	}
	return ids, err
}

func (s *segmentRegistry) closeAllFiles() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, segment := range s.byID { // the order of closing does not matter
		errs = append(errs, s.closeFile(segment))
	}
	return errors.Join(errs...)
}
