package engine

import (
	"cmp"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// A journal segment is sparse if at most 1/sparseSegmentDivisor of its bytes are still in use.
	// Copying those bytes elsewhere and deleting the segment frees at least three times as many
	// bytes as it writes.
	sparseSegmentDivisor = 4
	// The journal tolerates garbage of up to 1/toleratedGarbageDivisor of the free space above
	// the Resume threshold. Beyond that, it also frees segments that are not sparse.
	toleratedGarbageDivisor = 8
	// A segment is copied only if at least 1/segmentGarbageDivisor of it is garbage. If no garbage
	// is tolerated, lastResortGarbageDivisor applies instead.
	segmentGarbageDivisor    = 8
	lastResortGarbageDivisor = 32
	// After fruitlessGCScansMax scans that find no less garbage, collections return to their regular
	// schedule. The garbage may be held by a view, or lie next to a corrupt value.
	fruitlessGCScansMax = 3
	// segmentsPerDiskMin keeps segments small on a small disk, so that copying one needs little
	// space.
	segmentsPerDiskMin = 256
)

// DiskSpace connects a store to the monitor of its disk. It must be safe for concurrent use.
type DiskSpace interface {
	// Bytes returns the disk's free and total bytes, or 0, 0 if they are unknown.
	Bytes() (free, total uint64)
	// BytesUntilNextLevel returns how much can be written before the node rejects more work.
	BytesUntilNextLevel() uint64
	// IsWanted reports whether a snapshot is waiting for space, so that none is spare.
	IsWanted() bool
	// SetGarbageBytes publishes the size of the deleted data that is still in the journal.
	SetGarbageBytes(uint64)
}

// SegmentBytesForDisk returns the size of the journal segments for a disk of the given size.
func SegmentBytesForDisk(totalBytes uint64) int64 {
	return int64(min(64<<20, totalBytes/segmentsPerDiskMin))
}

// gcLimits returns how much garbage the journal may hold, and how many bytes one collection may
// copy.
func (k *JournaledKV) gcLimits() (garbageBytesMax, copyBytesMax int64) {
	if k.diskSpace == nil {
		return math.MaxInt64, math.MaxInt64
	}

	free, total := k.diskSpace.Bytes()
	if total == 0 {
		return math.MaxInt64, math.MaxInt64
	}

	spare := free - min(free, diskspace.ThresholdsFor(total).Resume)
	if k.diskSpace.IsWanted() {
		spare = 0
	}

	return int64(spare / toleratedGarbageDivisor), int64(k.diskSpace.BytesUntilNextLevel() / 2)
}

// gcPriority is Urgent if the garbage is at least as large as the disk's spare space.
func (k *JournaledKV) gcPriority() diskbudget.Priority {
	garbageMax, _ := k.gcLimits()
	if k.lastGCScan.garbageBytes/toleratedGarbageDivisor >= garbageMax {
		return diskbudget.Urgent
	}
	return diskbudget.Normal
}

// findReclaimableSegments finds the segments and sealed files that can be freed. The dead
// segments hold no live values. Those in toCopy can be freed once their live values are copied.
// Both lists are in ascending order.
func (k *JournaledKV) findReclaimableSegments(scan *gcScanResult) (dead, toCopy []uint32) {
	var candidates []journal.SegmentInfo
	var damaged []uint32
	files := k.journal.Segments()
	for _, u := range k.sealing.Usage() {
		files = append(files, journal.SegmentInfo{ID: u.File, SizeBytes: u.TotalBytes})
		scan.liveBytesBySegment[u.File] = u.LiveBytes
		if _, roomBytes := k.gcLimits(); u.IsDamaged && u.LiveBytes > 0 && u.LiveBytes <= roomBytes {
			damaged = append(damaged, u.File)
		}
	}

	for _, s := range files {
		switch live := scan.liveBytesBySegment[s.ID]; {
		case s.ID >= scan.activeSegment && !journal.IsSealed(s.ID):
		case live == 0:
			dead = append(dead, s.ID)
		case s.SizeBytes-live > s.SizeBytes/lastResortGarbageDivisor:
			candidates = append(candidates, s)
			scan.garbageBytes += s.SizeBytes - live
		}
	}

	// While one view keeps dropped segments on the disk, as during a snapshot, copying frees nothing.
	// Short views, such as those of consumers, only delay the deletion.
	pinnedBytes := k.journal.DroppedBytes()
	scan.oldestPin = k.journal.OldestPin()
	if pinnedBytes == 0 || scan.oldestPin != k.lastGCScan.oldestPin {
		toCopy = k.chooseSegmentsToCopy(scan, candidates)
	}

	scan.garbageBytes += pinnedBytes
	scan.hasSparseSegment = scan.hasSparseSegment || pinnedBytes > 0

	k.fruitlessGCScans++
	garbageMax, _ := k.gcLimits()
	if scan.garbageBytes <= garbageMax || scan.garbageBytes < k.lastGCScan.garbageBytes {
		k.fruitlessGCScans = 0
	}

	scan.hasSparseSegment = scan.hasSparseSegment || scan.garbageBytes > garbageMax

	return dead, slices.Compact(slices.Sorted(slices.Values(append(toCopy, damaged...))))
}

// chooseSegmentsToCopy chooses the sparse segments, and as many others as it takes to bring the
// garbage within its limit. The emptiest go first.
func (k *JournaledKV) chooseSegmentsToCopy(scan *gcScanResult, candidates []journal.SegmentInfo) (ids []uint32) {
	liveShare := func(s journal.SegmentInfo) float64 {
		return float64(scan.liveBytesBySegment[s.ID]) / float64(s.SizeBytes)
	}
	slices.SortFunc(candidates, func(a, b journal.SegmentInfo) int {
		return cmp.Or(cmp.Compare(liveShare(a), liveShare(b)), cmp.Compare(a.ID, b.ID))
	})

	garbage := scan.garbageBytes
	garbageMax, copyBytesLeft := k.gcLimits()
	for _, s := range candidates {
		live := scan.liveBytesBySegment[s.ID]
		isSparse := live <= s.SizeBytes/sparseSegmentDivisor
		scan.hasSparseSegment = scan.hasSparseSegment || isSparse

		// A segment that is still losing values may soon be free without any copying. A disk
		// that tolerates no garbage cannot wait for that.
		isShrinking := live != k.lastGCScan.liveBytesBySegment[s.ID]
		canWait := garbageMax > 0 && (isShrinking || s.SizeBytes-live < s.SizeBytes/segmentGarbageDivisor)
		if !isSparse && garbage <= garbageMax || canWait {
			continue
		}

		// One segment may exceed the limit by half. Otherwise none would fit just before writes stop.
		fits := live <= copyBytesLeft || len(ids) == 0 && live-copyBytesLeft <= copyBytesLeft/2
		if !fits || k.hasOtherLinks != nil && k.hasOtherLinks(s.ID) {
			continue
		}

		ids = append(ids, s.ID)
		scan.hasSparseSegment = true // the next collection publishes the remaining garbage
		garbage -= s.SizeBytes - live
		copyBytesLeft -= live
	}

	slices.Sort(ids)
	return ids
}

// NeedsGarbageCollection reports whether the disk is too full to wait for the next regular
// collection. Only the goroutine that calls CollectGarbage may call it.
func (k *JournaledKV) NeedsGarbageCollection() bool {
	garbageMax, _ := k.gcLimits()
	if k.lastGCScan.garbageBytes > garbageMax && k.fruitlessGCScans < fruitlessGCScansMax {
		return true
	}
	if k.sealing.copiedBytes.Load() > garbageMax { // the sources of these copies are garbage now
		return true
	}

	// Compaction and retention delete about as much as is written.
	growth := max(0, k.journal.Bytes()-k.lastGCScan.journalBytes)
	return k.hasNewDeletes() && growth >= garbageMax
}
