package sectioncache

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// The cache does not know its readers. Each section instead carries the depth of the read-ahead that has
// loaded it, which the reader takes over. The depth doubles when the reader has to wait for the section, and
// halves when the section has waited for the reader.
const (
	readAheadDepthMax = 32
	slowReaderAfter   = time.Second
)

func (e *entry) recordRequest() {
	switch {
	case e.isDepthFinal:
	case e.waiters != nil:
		e.readAheadDepth = min(2*e.readAheadDepth, readAheadDepthMax)
	case time.Since(e.usedAt) > slowReaderAfter:
		e.readAheadDepth /= 2
	}

	// A read can request a section just before its read-ahead does.
	e.isDepthFinal = e.readAheadDepth > 0 || e.waiters == nil
	e.usedAt = time.Now()
}

// ReadAhead implements partition.ReadAheadSource. It uses only spare capacity: it leaves half of the memory
// and of the requests to the sections that reads wait for.
func (c *Cache) ReadAhead(o *partition.RemoteObject, i, depth int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if e := c.entries[key{o.Name, i}]; e != nil {
		if !e.isDepthFinal {
			e.readAheadDepth = depth
		}
		return e.err == nil
	}

	bytes := o.Sections[i].Bytes
	c.evictUnfinished(abandonedAfter, c.bytesMax/2-bytes+c.finishedBytes)
	if len(c.queued) > 0 || c.loads >= concurrentLoadsMax/2 || c.bytes-c.finishedBytes+bytes > c.bytesMax/2 ||
		!c.makeRoom(bytes, abandonedAfter) {
		return false
	}

	e := c.newEntry(o, i)
	e.readAheadDepth = depth
	c.startLoad(e)
	return true
}
