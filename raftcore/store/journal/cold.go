package journal

import (
	"slices"
	"sync"
)

const (
	// coldBytesMin is from which size on a write of its own is worth another wait for the disk.
	coldBytesMin = 512 << 10
	// coldRuns is how many of the latest such writes are watched for readers.
	coldRuns = 64
	// For each byte that is read of those, missFactor bytes go through the cache again, warmBytesMax in a row at most.
	missFactor   = 64
	warmBytesMax = 1 << 30
)

// ColdWriter is a File that can write past the system's cache.
type ColdWriter interface {
	// WriteCold is WriteParts of warm and then cold, which need not be kept in memory.
	WriteCold(warm, cold [][]byte, at int64) error
}

// bypass decides whether cold values go past the cache. Cold is its caller's guess: where they are read soon all the same, nearly
// all go through it.
type bypass struct {
	mu     sync.Mutex
	latest [coldRuns]run
	taken  int
	warm   int // bytes that go through the cache before the next ones go past it
}

// run is the cold values of a frame.
type run struct{ from, to Position }

// takes says whether a run goes past the cache.
func (b *bypass) takes(r run) bool {
	bytes := int(r.to - r.from)
	if bytes < coldBytesMin {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.warm > 0 {
		b.warm = max(0, b.warm-bytes)
		return false
	}
	b.latest[b.taken%coldRuns] = r
	b.taken++
	return true
}

// asked notes that somebody wants a value.
func (b *bypass) asked(s Span) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.latest[:min(b.taken, coldRuns)], func(r run) bool { return r.from <= s.At && s.At < r.to }) {
		b.warm = min(b.warm+missFactor*int(s.Bytes), warmBytesMax)
	}
}

// coldParts returns how many of j.parts, at their end, go past the cache. They are those of a frame with these values.
func (j *Journal) coldParts(values []Value, end Position) int {
	first := len(values)
	for first > 0 && values[first-1].Cold {
		first--
	}
	if first == len(values) || !j.bypass.takes(run{j.spans[first].At, end}) {
		return 0
	}
	return 2 * (len(values) - first)
}

// writeParts writes j.parts, of which so many at the end are cold.
func (j *Journal) writeParts(cold int) error {
	if w, ok := j.written.(ColdWriter); ok && cold > 0 {
		warm := len(j.parts) - cold
		return w.WriteCold(j.parts[:warm], j.parts[warm:], j.offset)
	}
	return j.written.WriteParts(j.parts, j.offset)
}
