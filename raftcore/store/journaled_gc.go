package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// valueOverheadBytes approximates what the journal stores with a value, besides its key.
	valueOverheadBytes = 16
	// relocateBatchBytesMax limits the bytes that garbage collection copies in one commit, because
	// other commits wait meanwhile.
	relocateBatchBytesMax = 1 << 20
)

// gcScanResult is the result of one garbage collection scan of the index.
type gcScanResult struct {
	deleteCommitCount  uint64
	activeSegment      uint32 // the segment that was being appended to during the scan
	liveBytesBySegment map[uint32]int64
	// hasSparseSegment is true if some segment holds little live data. Freeing that segment takes
	// two more scans: one to copy its live values out, and one to drop it.
	hasSparseSegment bool
	// garbageBytes is the deleted data in the segments that are worth copying on a full disk.
	garbageBytes int64
	journalBytes int64 // size of the journal after the collection
}

// UnflushedBytes estimates how many bytes of the journal a crash recovery would read now. It covers
// the commits since the last index flush. Large values add little, because recovery skips them.
func (k *JournaledKV) UnflushedBytes() uint64 {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	return k.bytesSinceIndexFlush
}

// Flush fsyncs the journal and flushes the index to disk, so that crash recovery has less of the
// journal to replay.
func (k *JournaledKV) Flush() error {
	k.writeMu.Lock()
	k.bytesSinceIndexFlush = 0
	k.writeMu.Unlock()

	if err := k.journal.Sync(); err != nil {
		return k.markFailed("sync the journal: %w", err)
	}
	if err := k.index.Flush(); err != nil {
		return k.markFailed("flush the journal index: %w", err)
	}
	return nil
}

// WriteSyncMarker fsyncs the journal and records on disk how far it is synced. When the journal is
// next opened, it can then detect corruption in the last commits, which would otherwise look like a
// torn write. Call it when nothing has been committed for a while.
func (k *JournaledKV) WriteSyncMarker() error {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	if err := k.journal.WriteSyncMarker(); err != nil {
		return k.markFailed("fsync the Raft log files while the node is idle: %w", err)
	}
	return nil
}

// DeleteDroppedSegments deletes the segment files that CollectGarbage has dropped, unless an open
// view still needs them.
func (k *JournaledKV) DeleteDroppedSegments() error {
	if err := k.journal.DeleteDropped(); err != nil {
		return k.markFailed("delete unused journal segments: %w", err)
	}
	return nil
}

// MayHaveGarbage reports whether anything has changed that might let CollectGarbage reclaim space.
func (k *JournaledKV) MayHaveGarbage() bool {
	return k.lastGCScan.hasSparseSegment || k.hasNewDeletes() ||
		k.journal.EndPosition().Segment() != k.lastGCScan.activeSegment
}

// hasNewDeletes reports whether a commit has deleted keys since the last garbage collection.
func (k *JournaledKV) hasNewDeletes() bool {
	return k.deleteCommitCount.Load() != k.lastGCScan.deleteCommitCount
}

// CollectGarbage garbage collects the journal. It scans the whole index and drops the segments that
// hold no live values. It also copies the live values of mostly empty segments to the end of the
// journal. The fuller the disk is, the more segments it copies (journaled_gc_policy.go).
//
// CollectGarbage calls throttle after each commit of copied values, with the number of bytes
// copied. If throttle returns false, copying stops. Only one goroutine at a time may call
// CollectGarbage.
func (k *JournaledKV) CollectGarbage(throttle func(bytes int) bool) error {
	scan, err := k.beginGCScan()
	if err != nil {
		return err
	}

	sparse, err := k.dropUnusedSegments(scan)
	if err != nil {
		return err
	}
	return k.reclaimSegmentSpace(sparse, throttle)
}

// beginGCScan flushes the index, so that crash recovery replays no segment before the active one.
// Only then may those segments be dropped.
//
// A collection must not flush more often. Every flush creates an SSTable with keys of all busy Raft
// groups, and merging two such tables rewrites a whole level of the index.
func (k *JournaledKV) beginGCScan() (gcScanResult, error) {
	scan := gcScanResult{deleteCommitCount: k.deleteCommitCount.Load()}
	end, err := k.advanceReplayPosition()
	if err != nil {
		return scan, err
	}

	scan.activeSegment = end.Segment()
	return scan, k.Flush()
}

// dropUnusedSegments scans the index and marks the journal segments without live values for
// deletion. seen is the result of beginGCScan. It returns the sparse (mostly empty) segments. The
// caller should copy their live values to the end of the journal, so that they can be deleted later.
func (k *JournaledKV) dropUnusedSegments(seen gcScanResult) (sparse []uint32, err error) {
	seen.liveBytesBySegment, err = k.liveBytesBySegment()
	if err != nil {
		return nil, k.markFailed("read the journal index: %w", err)
	}

	// Fsync the journal before dropping segments. Otherwise a crash could undo the commits that
	// deleted those segments' values, and the values would be needed again.
	if err := k.journal.Sync(); err != nil {
		return nil, k.markFailed("sync the journal: %w", err)
	}

	dead, sparse := k.findReclaimableSegments(&seen)
	k.lastGCScan = seen
	k.journal.Drop(dead...)
	if k.diskSpace != nil {
		k.diskSpace.SetGarbageBytes(uint64(seen.garbageBytes))
	}
	return sparse, nil
}

// advanceReplayPosition makes crash recovery start at the current end of the journal. It stores
// that position in the index and returns it.
//
// Every commit does the same. But a restart or WriteSyncMarker can start a new segment without a
// commit, and the stored position then stays in an old segment.
func (k *JournaledKV) advanceReplayPosition() (journal.Position, error) {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	end := k.journal.EndPosition()
	k.indexBatchBuilder.buildFromCommit(new(Batch), nil, end)
	if err := k.index.bufferCommit(&k.indexBatchBuilder.batch); err != nil {
		return 0, k.markFailed("update the journal index: %w", err)
	}
	return end, nil
}

// reclaimSegmentSpace frees disk space in two steps. It deletes the journal segments that are
// marked for deletion, and then copies the live values out of the sparse (mostly empty) segments.
// Deleting comes first, because copying needs free disk space.
func (k *JournaledKV) reclaimSegmentSpace(sparse []uint32, throttle func(bytes int) bool) error {
	if err := k.DeleteDroppedSegments(); err != nil {
		return err
	}
	k.lastGCScan.journalBytes = k.journal.Bytes()
	return k.relocateLiveValues(sparse, throttle)
}

// liveBytesBySegment returns the number of bytes in each segment that the index still references.
func (k *JournaledKV) liveBytesBySegment() (map[uint32]int64, error) {
	live := map[uint32]int64{}
	return live, k.eachJournalPointer(func(key []byte, s journal.ValueSpan) {
		live[s.Position.Segment()] += int64(s.Length) + int64(len(key)) + valueOverheadBytes
	})
}

// eachJournalPointer calls f for each key whose value is stored in the journal.
func (k *JournaledKV) eachJournalPointer(f func(key []byte, s journal.ValueSpan)) error {
	v, err := k.index.View()
	if err != nil {
		return err
	}

	return closeView(v, scanSmallValues(v, func(key, value []byte) bool {
		if s, ok := decodeJournalPointer(value); ok {
			f(key, s)
		}
		return true
	}))
}

// smallValueScanner is a View whose scan can skip large values without reading them. Large values
// are normally in the journal. But a store that predates its journal still has old ones in the
// index, and reading them would slow down garbage collection.
type smallValueScanner interface {
	scanSmallValues(bytesMax int, f func(key, value []byte) bool) error
}

func scanSmallValues(v View, f func(key, value []byte) bool) error {
	if s, ok := v.(smallValueScanner); ok {
		return s.scanSmallValues(journalPointerBytes, f)
	}
	return v.Scan(nil, bytes.Repeat([]byte{0xff}, entryKeyBytes+1), false, f)
}

// valueToRelocate identifies a live value that garbage collection will copy to the end of the
// journal.
type valueToRelocate struct {
	key  []byte
	span journal.ValueSpan
}

// relocateLiveValues copies the live values of the given segments to the end of the journal. It
// finishes one segment before it starts the next. If it stops early, the next CollectGarbage can
// still drop the finished segments.
func (k *JournaledKV) relocateLiveValues(segmentIDs []uint32, throttle func(int) bool) error {
	if len(segmentIDs) == 0 {
		return nil
	}

	var live []valueToRelocate
	err := k.eachJournalPointer(func(key []byte, s journal.ValueSpan) {
		if _, ok := slices.BinarySearch(segmentIDs, s.Position.Segment()); ok {
			live = append(live, valueToRelocate{slices.Clone(key), s})
		}
	})
	if err != nil {
		return k.markFailed("read the journal index: %w", err)
	}

	slices.SortFunc(live, func(a, b valueToRelocate) int { return cmp.Compare(a.span.Position, b.span.Position) })
	for len(live) > 0 {
		n, copied, err := k.relocateBatch(live)
		if err != nil {
			return err
		}
		live = live[n:]
		if !throttle(copied) {
			break
		}
	}

	return nil
}

// relocateBatch copies values from the front of live to the end of the journal, as many as fit in
// one commit. It returns the number of values processed and the number of bytes copied.
//
// It skips values that were deleted or overwritten since the index scan. It leaves a corrupt value
// in place, so that its replica detects the corruption.
func (k *JournaledKV) relocateBatch(live []valueToRelocate) (n, copied int, err error) {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()

	v, err := k.newView()
	if err != nil {
		return 0, 0, k.markFailed("read the journal index: %w", err)
	}

	b := new(Batch)
	for ; n < len(live) && b.Bytes() < relocateBatchBytesMax && err == nil; n++ {
		err = v.copyLiveValue(b, live[n])
	}

	if err := closeView(v, err); err != nil {
		return n, 0, k.markFailed(
			"cannot copy the remaining data out of an old Raft log segment file to free disk space: %w", err)
	}
	if len(b.Ops()) == 0 {
		return n, 0, nil
	}
	return n, b.Bytes(), k.appendAndMaybeSync(b, true)
}
