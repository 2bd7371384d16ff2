package store

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// CacheBudget is the memory budget shared by the entry caches of all Raft logs on a node.
//
// If an append exceeds the budget, that log immediately evicts the excess from its own cache,
// oldest entries first. A log never waits for another log or touches its cache. Idle logs cache
// little, because every log evicts unneeded entries on each tick (see Log.EvictCacheUpTo).
//
// CacheBudget is safe for concurrent use. A nil CacheBudget sets no limit.
type CacheBudget struct {
	bytesMax  int64
	usedBytes atomic.Int64
}

// NewCacheBudget returns a cache budget of bytesMax bytes.
func NewCacheBudget(bytesMax int) *CacheBudget { return &CacheBudget{bytesMax: int64(bytesMax)} }

// Bytes returns the total size of the cached entries.
func (b *CacheBudget) Bytes() int64 { return b.usedBytes.Load() }

// adjustUsage adjusts the total size of the cached entries by bytes, which may be negative. It
// returns the number of bytes by which the total exceeds the budget.
func (b *CacheBudget) adjustUsage(bytes int) (excessBytes int) {
	if b == nil || bytes == 0 {
		return 0
	}
	return int(max(0, b.usedBytes.Add(int64(bytes))-b.bytesMax))
}

// SetCacheBudget makes the log's entry cache count against a memory budget shared with other logs.
// Call it before any other method.
func (l *Log) SetCacheBudget(budget *CacheBudget) { l.cache.sharedBudget = budget }

// EvictCacheUpTo evicts the cached entries up to index i. Call it once all replicas have those
// entries and this replica has applied them.
func (l *Log) EvictCacheUpTo(i raftcore.Index) {
	next := l.lastIndex + 1
	if first := l.cache.firstIndex(next); i < first || i >= next {
		return
	}
	l.cache.dropUpTo(i, next)
}

// cachedEntryOverheadBytes is the memory that a cached entry uses in addition to its data, in
// bytes.
const cachedEntryOverheadBytes = 128

// entryCache holds the newest entries of one Raft log, so that applying them and replicating them
// to up-to-date followers never reads the store.
//
// Callers receive subslices of ents, so the cache never overwrites a slot of the backing array. It
// only appends, or copies to a new array. Evicted entries therefore stay in memory until the next
// copy, which happens once they take more space than the live entries.
//
// Invariant: ents is empty, or is contiguous and ends with the last entry of the log.
type entryCache struct {
	ents                 []*raftpb.Entry
	cachedBytes          int // total size of ents
	evictedBytesNotFreed int // total size of evicted entries that are still in the backing array
	bytesMax             int

	sharedBudget *CacheBudget // shared by all logs of the node; nil means only bytesMax applies
	// Amount last charged to sharedBudget; normally cachedBytes + evictedBytesNotFreed.
	bytesCountedInBudget int
}

func cachedEntrySize(e *raftpb.Entry) int { return cachedEntryOverheadBytes + len(e.GetData()) }

// firstIndex returns the index of the first cached entry. nextIndex is the log's last index + 1.
func (c *entryCache) firstIndex(nextIndex raftcore.Index) raftcore.Index {
	return nextIndex - raftcore.Index(len(c.ents))
}

// entriesInRange returns the entries [lo, hi), which must all be cached. The caller may append to
// the result.
func (c *entryCache) entriesInRange(lo, hi, nextIndex raftcore.Index) []*raftpb.Entry {
	first := c.firstIndex(nextIndex)
	return c.ents[lo-first : hi-first : hi-first]
}

// appendEntries appends ents, replacing any cached entries at or after the index of ents[0].
// nextIndex is the log's last index + 1 before the append.
func (c *entryCache) appendEntries(ents []*raftpb.Entry, nextIndex raftcore.Index) {
	if at := raftcore.Index(ents[0].GetIndex()); at < nextIndex {
		c.truncateFrom(at, nextIndex)
	}

	for _, e := range ents {
		c.cachedBytes += cachedEntrySize(e)
	}

	c.ents = append(c.ents, ents...)
	c.evictDownTo(c.bytesMax)
	if over := c.chargeSharedBudget(); over > 0 {
		c.evictDownTo(max(0, c.cachedBytes+c.evictedBytesNotFreed-over))
		c.freeEvicted()
	}
}

// chargeSharedBudget updates this cache's usage in the memory budget that all Raft logs of the node
// share. It returns the number of bytes by which that budget is exceeded.
func (c *entryCache) chargeSharedBudget() (excessBytes int) {
	more := c.cachedBytes + c.evictedBytesNotFreed - c.bytesCountedInBudget
	c.bytesCountedInBudget += more
	return c.sharedBudget.adjustUsage(more)
}

// truncateFrom drops the cached entries from the given index onward.
func (c *entryCache) truncateFrom(index, nextIndex raftcore.Index) {
	if index <= c.firstIndex(nextIndex) {
		c.dropAll()
		return
	}

	keep := index - c.firstIndex(nextIndex)
	for _, e := range c.ents[keep:] {
		c.cachedBytes -= cachedEntrySize(e)
	}

	c.ents = c.ents[:keep:keep]
	c.chargeSharedBudget()
}

// evictDownTo drops the oldest entries until at most bytesMax bytes remain.
func (c *entryCache) evictDownTo(bytesMax int) {
	n := 0
	for ; c.cachedBytes > bytesMax; n++ {
		size := cachedEntrySize(c.ents[n])
		c.cachedBytes -= size
		c.evictedBytesNotFreed += size
	}
	c.ents = c.ents[n:]
	c.maybeFreeEvicted()
}

// dropUpTo drops the entries up to and including index i.
func (c *entryCache) dropUpTo(i, nextIndex raftcore.Index) {
	first := c.firstIndex(nextIndex)
	if i < first {
		return
	}

	for _, e := range c.ents[:i+1-first] {
		c.cachedBytes -= cachedEntrySize(e)
		c.evictedBytesNotFreed += cachedEntrySize(e)
	}

	c.ents = c.ents[i+1-first:]
	c.maybeFreeEvicted()
}

func (c *entryCache) maybeFreeEvicted() {
	if len(c.ents) == 0 {
		c.dropAll()
	} else if c.evictedBytesNotFreed > c.cachedBytes {
		c.freeEvicted()
	}
}

// freeEvicted copies the entries to a new array, so that evicted ones can be garbage collected.
func (c *entryCache) freeEvicted() {
	c.ents = append(make([]*raftpb.Entry, 0, len(c.ents)+len(c.ents)/4), c.ents...)
	c.evictedBytesNotFreed = 0
	c.chargeSharedBudget()
}

func (c *entryCache) dropAll() {
	c.ents = nil
	c.cachedBytes = 0
	c.evictedBytesNotFreed = 0
	c.chargeSharedBudget()
}
