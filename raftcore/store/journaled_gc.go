package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// A segment is sparse if at most 1/sparseSegmentDivisor of it is live. Relocating its live
	// values then frees at least three times as many bytes as it writes.
	sparseSegmentDivisor = 4
	// relocateBatchBytesMax limits the bytes relocated in one commit, which blocks other commits.
	relocateBatchBytesMax = 1 << 20
)

// segmentScan is the result of one garbage collection scan of the index.
type segmentScan struct {
	deleteCommitCount uint64
	activeSegment     uint32           // the segment that was being appended to
	liveBytes         map[uint32]int64 // live bytes, by segment number
	// hasSparseSegment is true if a segment holds little live data. Two more scans are then needed:
	// one to relocate its values, and one to drop it.
	hasSparseSegment bool
}

// UnflushedBytes estimates how many bytes a replay would read for the commits since the last index
// flush. Large values count for little, because replay skips them.
func (k *JournaledKV) UnflushedBytes() uint64 {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	return k.unflushedBytes
}

// Flush syncs the journal and flushes the index, which shortens the next replay.
func (k *JournaledKV) Flush() error {
	k.writeMu.Lock()
	k.unflushedBytes = 0
	k.writeMu.Unlock()
	if err := k.journal.Sync(); err != nil {
		return k.fail("sync the journal: %w", err)
	}
	if err := k.index.Flush(); err != nil {
		return k.fail("flush the journal index: %w", err)
	}
	return nil
}

// WriteSyncMarker syncs the journal and writes a sync marker, so that the next start can detect the
// loss of the last commits. Call it when nothing has been committed for a while.
func (k *JournaledKV) WriteSyncMarker() error {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	if err := k.journal.WriteSyncMarker(); err != nil {
		return k.fail("fsync the Raft log files while the node is idle: %w", err)
	}
	return nil
}

// Clean deletes the files of dropped segments that no open view needs.
func (k *JournaledKV) Clean() error {
	if err := k.journal.Clean(); err != nil {
		return k.fail("delete unused journal segments: %w", err)
	}
	return nil
}

// MayHaveGarbage reports whether anything has changed that might let Collect reclaim space.
func (k *JournaledKV) MayHaveGarbage() bool {
	return k.lastScan.hasSparseSegment || k.deleteCommitCount.Load() != k.lastScan.deleteCommitCount || k.journal.End().Segment() != k.lastScan.activeSegment
}

// Collect garbage collects the journal. It scans the whole index and drops the segments that hold
// no live values. It also relocates the live values of sparse segments to the end of the journal,
// unless those segments are still shrinking, as they do under retention.
//
// pause is called after each relocation commit with the number of bytes copied, and can return
// false to stop relocating. Only one goroutine at a time may call Collect.
func (k *JournaledKV) Collect(pause func(bytes int) bool) error {
	sparse, err := k.scanSegments()
	if err != nil {
		return err
	}
	return k.cleanAndRelocate(sparse, pause)
}

// scanSegments scans the index, drops the segments without live values, and returns the segments
// whose values should be relocated.
func (k *JournaledKV) scanSegments() (sparse []uint32, err error) {
	seen := segmentScan{deleteCommitCount: k.deleteCommitCount.Load()}
	end, err := k.advanceReplayPosition()
	if err != nil {
		return nil, err
	}
	seen.activeSegment = end.Segment()
	if err := k.Flush(); err != nil { // so that replay starts after every segment dropped below
		return nil, err
	}
	if seen.liveBytes, err = k.liveBytes(); err != nil {
		return nil, k.fail("read the journal index: %w", err)
	}
	// Sync before dropping segments. Otherwise a crash could undo the deletions that made those
	// segments unused.
	if err := k.journal.Sync(); err != nil {
		return nil, k.fail("sync the journal: %w", err)
	}
	dead, sparse := k.classifySegments(&seen)
	k.lastScan = seen
	k.journal.Drop(dead...)
	return sparse, nil
}

// advanceReplayPosition moves the index's replay position to the end of the journal and returns it.
// Normally only commits move that position, so after a sync marker or a restart it may still be in
// an earlier segment.
func (k *JournaledKV) advanceReplayPosition() (journal.Position, error) {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	end := k.journal.End()
	k.indexBatch.buildFromCommit(new(Batch), nil, end)
	if err := k.index.add(&k.indexBatch.batch); err != nil {
		return 0, k.fail("update the journal index: %w", err)
	}
	return end, nil
}

// cleanAndRelocate deletes dropped segments first, because relocating needs free disk space.
func (k *JournaledKV) cleanAndRelocate(sparse []uint32, pause func(bytes int) bool) error {
	if err := k.Clean(); err != nil {
		return err
	}
	return k.relocate(sparse, pause)
}

// classifySegments returns the segments without live values, and the sparse segments that have not
// shrunk since the previous scan.
func (k *JournaledKV) classifySegments(seen *segmentScan) (dead, sparse []uint32) {
	for _, s := range k.journal.Segments() {
		switch live := seen.liveBytes[s.ID]; {
		case s.ID >= seen.activeSegment:
		case live == 0:
			dead = append(dead, s.ID)
		case live <= s.Bytes/sparseSegmentDivisor:
			seen.hasSparseSegment = true
			if live == k.lastScan.liveBytes[s.ID] {
				sparse = append(sparse, s.ID)
			}
		}
	}
	return dead, sparse
}

// liveBytes returns the number of bytes in each segment that the index still references.
func (k *JournaledKV) liveBytes() (map[uint32]int64, error) {
	live := map[uint32]int64{}
	return live, k.eachPointer(func(_ []byte, s journal.Span) { live[s.At.Segment()] += int64(max(s.Bytes, 1)) })
}

// eachPointer calls f for each key whose value is stored in the journal.
func (k *JournaledKV) eachPointer(f func(key []byte, s journal.Span)) error {
	v, err := k.index.View()
	if err != nil {
		return err
	}
	return closeView(v, scanSmallValues(v, func(key, value []byte) bool {
		if s, ok := decodePointer(value); ok {
			f(key, s)
		}
		return true
	}))
}

// smallValueScanner is a View that can skip large values without reading them. A store that
// predates the journal has many large values in its index.
type smallValueScanner interface {
	scanSmallValues(bytesMax int, f func(key, value []byte) bool) error
}

func scanSmallValues(v View, f func(key, value []byte) bool) error {
	if s, ok := v.(smallValueScanner); ok {
		return s.scanSmallValues(pointerBytes, f)
	}
	return v.Scan(nil, bytes.Repeat([]byte{0xff}, entryKeyBytes+1), false, f)
}

// liveValue identifies a journal value that is to be relocated.
type liveValue struct {
	key  []byte
	span journal.Span
}

// relocate copies the live values of the given segments to the end of the journal. It works through
// one segment at a time, so that if it stops early, the next Collect can drop the finished ones.
func (k *JournaledKV) relocate(from []uint32, pause func(int) bool) error {
	if len(from) == 0 {
		return nil
	}
	var live []liveValue
	err := k.eachPointer(func(key []byte, s journal.Span) {
		if _, ok := slices.BinarySearch(from, s.At.Segment()); ok {
			live = append(live, liveValue{slices.Clone(key), s})
		}
	})
	if err != nil {
		return k.fail("read the journal index: %w", err)
	}
	slices.SortFunc(live, func(a, b liveValue) int { return cmp.Compare(a.span.At, b.span.At) })
	for len(live) > 0 {
		n, copied, err := k.relocateBatch(live)
		if err != nil {
			return err
		}
		if live = live[n:]; !pause(copied) {
			break
		}
	}
	return nil
}

// relocateBatch copies as many leading values of live as fit in one commit, and returns the number
// of values processed and of bytes copied. It skips values that were deleted or overwritten since
// the index scan. A corrupt value is left in place, so that its replica detects the corruption.
func (k *JournaledKV) relocateBatch(live []liveValue) (n, copied int, err error) {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	v, err := k.view()
	if err != nil {
		return 0, 0, k.fail("read the journal index: %w", err)
	}
	b := new(Batch)
	for ; n < len(live) && b.Bytes() < relocateBatchBytesMax && err == nil; n++ {
		err = v.copyLiveValue(b, live[n])
	}
	if err := closeView(v, err); err != nil {
		return n, 0, k.fail("cannot copy the remaining data out of an old Raft log segment file to free disk space: %w", err)
	}
	if len(b.Ops()) == 0 {
		return n, 0, nil
	}
	return n, b.Bytes(), k.write(b, true)
}
