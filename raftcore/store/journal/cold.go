package journal

import (
	"slices"
	"sync"
	"sync/atomic"
)

const (
	// cacheBypassBytesMin is the smallest write that bypasses the page cache. Less data is not
	// worth a separate write and the extra wait for the disk.
	cacheBypassBytesMin = 512 << 10
	// trackedUncachedRangesMax is the number of recent uncached writes that the journal remembers,
	// so that it can detect reads of their data.
	trackedUncachedRangesMax = 64
	// These constants set how long the journal stops bypassing the page cache after recently
	// bypassed data was read. Each byte read sends the next bypassPauseBytesPerByteRead bytes
	// through the cache, up to bypassPauseBytesMax bytes in total.
	bypassPauseBytesPerByteRead = 64
	bypassPauseBytesMax         = 1 << 30
)

// UncachedWriter is a File that can write without going through the page cache.
type UncachedWriter interface {
	// WriteUncached writes the buffers in cached and then those in uncached, starting at the given
	// file offset. The uncached buffers may bypass the page cache.
	WriteUncached(cached, uncached [][]byte, at int64) error
}

// pageCacheBypassPolicy decides whether to honor the SkipPageCache hint when the journal writes a
// value. Skipping the page cache is wasteful if the value is read soon afterwards. When the policy
// sees such reads, it ignores the hint for most of the following writes.
type pageCacheBypassPolicy struct {
	mu                   sync.Mutex
	recentUncachedRanges [trackedUncachedRangesMax]uncachedRange
	uncachedRangeCount   int
	bypassPauseBytesLeft int // bytes to write through the page cache before bypassing it again

	// All recent ranges lie between these positions, so that most reads need not take the lock.
	trackedFrom, trackedTo atomic.Uint64
}

// uncachedRange is the part of one journal frame that is written without the page cache.
type uncachedRange struct{ from, to Position }

// shouldBypass reports whether the write of range r should bypass the page cache. If so, it
// remembers r, so that it can detect a read of that data soon afterwards.
func (b *pageCacheBypassPolicy) shouldBypass(r uncachedRange) bool {
	bytes := int(r.to - r.from)
	if bytes < cacheBypassBytesMin {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	if b.bypassPauseBytesLeft > 0 {
		b.bypassPauseBytesLeft = max(0, b.bypassPauseBytesLeft-bytes)
		return false
	}

	b.recentUncachedRanges[b.uncachedRangeCount%trackedUncachedRangesMax] = r
	b.uncachedRangeCount++

	oldest := max(0, b.uncachedRangeCount-trackedUncachedRangesMax) % trackedUncachedRangesMax
	b.trackedFrom.Store(uint64(b.recentUncachedRanges[oldest].from))
	b.trackedTo.Store(uint64(r.to))
	return true
}

// recordRead notes that the value at s was read. If that value was recently written without the
// page cache, recordRead pauses the bypass, so that the next writes go through the cache.
func (b *pageCacheBypassPolicy) recordRead(s ValueSpan) {
	if uint64(s.End()) <= b.trackedFrom.Load() || uint64(s.Position) >= b.trackedTo.Load() {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.recentUncachedRanges[:min(b.uncachedRangeCount, trackedUncachedRangesMax)],
		func(r uncachedRange) bool { return r.from < s.End() && s.Position < r.to }) {
		b.bypassPauseBytesLeft = min(b.bypassPauseBytesLeft+bypassPauseBytesPerByteRead*int(s.Length),
			bypassPauseBytesMax)
	}
}

// countUncachedBuffers returns how many of the buffers that are about to be written should bypass
// the page cache. They are the last ones in j.frameBuffers. values lists the values that those
// buffers encode, and end is the journal position after the write.
func (j *Journal) countUncachedBuffers(values []Value, end Position) int {
	first := len(values)
	for first > 0 && values[first-1].SkipPageCache {
		first--
	}
	if first == len(values) || !j.pageCacheBypass.shouldBypass(uncachedRange{j.valueSpans[first].Position, end}) {
		return 0
	}
	return len(j.frameBuffers) - 2*(1+first) // the header with the operations, and each value, have two
}

// writeBuffersToSegment writes j.frameBuffers to the current segment. The last uncachedParts
// buffers may bypass the page cache.
func (j *Journal) writeBuffersToSegment(uncachedParts int) error {
	if w, ok := j.currentFile.(UncachedWriter); ok && uncachedParts > 0 {
		cachedParts := len(j.frameBuffers) - uncachedParts
		return w.WriteUncached(j.frameBuffers[:cachedParts], j.frameBuffers[cachedParts:], j.writeOffset)
	}
	return j.currentFile.WriteParts(j.frameBuffers, j.writeOffset)
}
