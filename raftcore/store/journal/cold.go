package journal

import (
	"slices"
	"sync"
)

const (
	// cacheBypassBytesMin is the minimum size of consecutive cold values (values not expected to be
	// read soon) that bypass the page cache. Less data is not worth a separate write and the extra
	// wait for the disk.
	cacheBypassBytesMin = 512 << 10
	// trackedRangesMax is how many of the latest writes that bypassed the page cache are
	// remembered, to detect reads of their data.
	trackedRangesMax = 64
	// Reading data that recently bypassed the page cache pauses the bypass. For each byte read, the
	// next bypassPauseFactor bytes go through the cache, up to bypassPauseBytesMax in a row.
	bypassPauseFactor   = 64
	bypassPauseBytesMax = 1 << 30
)

// UncachedWriter is a File that can write without going through the page cache.
type UncachedWriter interface {
	// WriteCold writes the warm parts and then the cold parts, starting at offset at. The cold
	// parts may bypass the page cache.
	WriteCold(warm, cold [][]byte, at int64) error
}

// cacheBypass decides whether values marked as cold (unlikely to be read soon) bypass the page
// cache. The mark is only a hint. If such values are read soon after all, nearly all later ones go
// through the cache.
type cacheBypass struct {
	mu           sync.Mutex
	recentRanges [trackedRangesMax]uncachedRange
	rangeCount   int
	pauseBytes   int // bytes to write through the page cache before bypassing it again
}

// uncachedRange is the range of the journal that holds the cold values of one frame.
type uncachedRange struct{ from, to Position }

// shouldBypass reports whether r should bypass the page cache and, if so, starts tracking it.
func (b *cacheBypass) shouldBypass(r uncachedRange) bool {
	bytes := int(r.to - r.from)
	if bytes < cacheBypassBytesMin {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pauseBytes > 0 {
		b.pauseBytes = max(0, b.pauseBytes-bytes)
		return false
	}
	b.recentRanges[b.rangeCount%trackedRangesMax] = r
	b.rangeCount++
	return true
}

// noteRead records a read of s. If s recently bypassed the page cache, later writes go through the
// cache for a while.
func (b *cacheBypass) noteRead(s Span) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.recentRanges[:min(b.rangeCount, trackedRangesMax)], func(r uncachedRange) bool { return r.from <= s.At && s.At < r.to }) {
		b.pauseBytes = min(b.pauseBytes+bypassPauseFactor*int(s.Bytes), bypassPauseBytesMax)
	}
}

// countUncachedParts returns how many trailing elements of j.writeBuffers should bypass the page
// cache. j.writeBuffers must hold the frame that contains values.
func (j *Journal) countUncachedParts(values []Value, end Position) int {
	first := len(values)
	for first > 0 && values[first-1].Cold {
		first--
	}
	if first == len(values) || !j.bypass.shouldBypass(uncachedRange{j.spans[first].At, end}) {
		return 0
	}
	return 2 * (len(values) - first)
}

// writeParts writes j.writeBuffers. cold is the number of trailing parts that may bypass the page
// cache.
func (j *Journal) writeParts(cold int) error {
	if w, ok := j.currentFile.(UncachedWriter); ok && cold > 0 {
		warm := len(j.writeBuffers) - cold
		return w.WriteCold(j.writeBuffers[:warm], j.writeBuffers[warm:], j.offset)
	}
	return j.currentFile.WriteParts(j.writeBuffers, j.offset)
}
