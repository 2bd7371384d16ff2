package journal

import (
	"slices"
	"sync"
)

const (
	// coldBytesMin is the smallest run of cold values that bypasses the page cache. A smaller run
	// is not worth a separate write and the extra wait for the disk.
	coldBytesMin = 512 << 10
	// trackedColdRuns is the number of recent uncached writes that are watched for reads.
	trackedColdRuns = 64
	// Each byte read from a tracked run suspends the bypass for the next coldMissFactor bytes of
	// cold values, up to bypassPauseBytesMax in a row.
	coldMissFactor      = 64
	bypassPauseBytesMax = 1 << 30
)

// ColdWriter is a File that can write without going through the page cache.
type ColdWriter interface {
	// WriteCold is like WriteParts with warm followed by cold, but cold need not stay in the page
	// cache.
	WriteCold(warm, cold [][]byte, at int64) error
}

// cacheBypass decides whether cold values bypass the page cache. Value.Cold is only the caller's
// guess: if cold values are read soon after all, nearly all later ones go through the cache.
type cacheBypass struct {
	mu         sync.Mutex
	recentRuns [trackedColdRuns]coldRun
	runCount   int
	pauseBytes int // bytes to write through the page cache before bypassing it again
}

// coldRun is the range of the journal that holds the cold values of one frame.
type coldRun struct{ from, to Position }

// shouldBypass reports whether r should bypass the page cache and, if so, starts tracking it.
func (b *cacheBypass) shouldBypass(r coldRun) bool {
	bytes := int(r.to - r.from)
	if bytes < coldBytesMin {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pauseBytes > 0 {
		b.pauseBytes = max(0, b.pauseBytes-bytes)
		return false
	}
	b.recentRuns[b.runCount%trackedColdRuns] = r
	b.runCount++
	return true
}

// noteRead records a read of s. Reading a recently uncached value suspends the bypass.
func (b *cacheBypass) noteRead(s Span) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.recentRuns[:min(b.runCount, trackedColdRuns)], func(r coldRun) bool { return r.from <= s.At && s.At < r.to }) {
		b.pauseBytes = min(b.pauseBytes+coldMissFactor*int(s.Bytes), bypassPauseBytesMax)
	}
}

// coldParts returns how many trailing elements of j.parts should bypass the page cache. j.parts
// must hold the frame that contains values.
func (j *Journal) coldParts(values []Value, end Position) int {
	first := len(values)
	for first > 0 && values[first-1].Cold {
		first--
	}
	if first == len(values) || !j.bypass.shouldBypass(coldRun{j.spans[first].At, end}) {
		return 0
	}
	return 2 * (len(values) - first)
}

// writeParts writes j.parts. cold is the number of trailing parts that may bypass the page cache.
func (j *Journal) writeParts(cold int) error {
	if w, ok := j.currentFile.(ColdWriter); ok && cold > 0 {
		warm := len(j.parts) - cold
		return w.WriteCold(j.parts[:warm], j.parts[warm:], j.offset)
	}
	return j.currentFile.WriteParts(j.parts, j.offset)
}
