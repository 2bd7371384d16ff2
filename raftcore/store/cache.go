package store

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// cacheBudgetBytesDefault is the default limit on the total size of a node's entry caches.
const cacheBudgetBytesDefault = 128 << 20

// Recent is the memory budget shared by the entry caches of all logs on a node. A log never waits
// for another log or touches its cache: the log whose append exceeds the budget immediately evicts
// the excess from its own cache, oldest entries first. Idle logs hold little, because on each tick
// every log releases the entries that are no longer needed (see Log.EvictCacheUpTo).
//
// Recent is safe for concurrent use. A nil Recent sets no limit.
type Recent struct {
	bytesMax int64
	bytes    atomic.Int64
}

// NewCacheBudget returns a cache budget of bytesMax bytes; 0 means 128 MiB.
func NewCacheBudget(bytesMax int) *Recent {
	if bytesMax == 0 {
		bytesMax = cacheBudgetBytesDefault
	}
	return &Recent{bytesMax: int64(bytesMax)}
}

// Bytes returns the total size of the cached entries.
func (r *Recent) Bytes() int64 { return r.bytes.Load() }

// add adjusts the total size of the cached entries by bytes, which may be negative. It returns the
// number of bytes by which the total exceeds the budget.
func (r *Recent) add(bytes int) (over int) {
	if r == nil || bytes == 0 {
		return 0
	}
	return int(max(0, r.bytes.Add(int64(bytes))-r.bytesMax))
}

// ShareCache charges the log's entry cache to a budget shared with other logs. Call it before any
// other method.
func (l *Log) ShareCache(all *Recent) { l.cache.budget = all }

// EvictCacheUpTo evicts the cached entries up to index i. Call it once all replicas have those
// entries and this replica has applied them. The term of entry i is remembered, because the next
// MsgApp needs it.
func (l *Log) EvictCacheUpTo(i raftcore.Index) {
	next := l.lastIndex + 1
	if first := l.cache.firstIndex(next); i < first || i >= next {
		return
	}
	l.rememberedTerm = raftcore.Position{Index: i, Term: l.cache.slice(i, i+1, next)[0].GetTerm()}
	l.cache.dropUpTo(i, next)
}

// cachedEntryOverhead is the memory overhead of a cached entry: the struct and the fields it points
// to.
const cachedEntryOverhead = 128

// entryCache holds the newest entries of one log, exactly as etcd/raft passed them, so that
// applying them and replicating them to up-to-date followers never reads the store.
//
// Callers receive subslices of ents, so an array slot is never overwritten: entries are only
// appended, or copied to a new array. As a result, entries evicted from the front stay in memory
// until the array is reallocated, which happens once they take more space than the remaining ones.
//
// Invariant: ents is empty, or is contiguous and ends with the last entry of the log.
type entryCache struct {
	ents         []*raftpb.Entry
	bytes        int // total size of ents
	evictedBytes int // size of evicted entries that the array still references
	bytesMax     int

	budget       *Recent // shared by all logs of the node; nil means only bytesMax applies
	chargedBytes int     // bytes charged to the shared budget; normally bytes + evictedBytes
}

func cachedEntrySize(e *raftpb.Entry) int { return cachedEntryOverhead + len(e.GetData()) }

// firstIndex returns the index of the first cached entry. next is the log's last index + 1.
func (c *entryCache) firstIndex(next raftcore.Index) raftcore.Index {
	return next - raftcore.Index(len(c.ents))
}

// slice returns the entries [lo, hi), which must all be cached. The caller may append to the
// result.
func (c *entryCache) slice(lo, hi, next raftcore.Index) []*raftpb.Entry {
	first := c.firstIndex(next)
	return c.ents[lo-first : hi-first : hi-first]
}

// push appends ents, replacing any cached entries at or after the index of ents[0]. next is the
// log's last index + 1 before the append.
func (c *entryCache) push(ents []*raftpb.Entry, next raftcore.Index) {
	if at := raftcore.Index(ents[0].GetIndex()); at < next {
		c.truncateFrom(at, next)
	}
	for _, e := range ents {
		c.bytes += cachedEntrySize(e)
	}
	c.ents = append(c.ents, ents...)
	c.evict(c.bytesMax)
	if over := c.updateBudget(); over > 0 {
		c.evict(max(0, c.bytes+c.evictedBytes-over))
		c.realloc()
	}
}

// updateBudget charges the cache's current size to the shared budget, and returns by how much the
// budget is exceeded.
func (c *entryCache) updateBudget() (over int) {
	more := c.bytes + c.evictedBytes - c.chargedBytes
	c.chargedBytes += more
	return c.budget.add(more)
}

// truncateFrom drops the entries at index at and later.
func (c *entryCache) truncateFrom(at, next raftcore.Index) {
	if at <= c.firstIndex(next) {
		c.dropAll()
		return
	}
	keep := at - c.firstIndex(next)
	for _, e := range c.ents[keep:] {
		c.bytes -= cachedEntrySize(e)
	}
	c.ents = c.ents[:keep:keep]
	c.updateBudget()
}

// evict drops the oldest entries until at most bytesMax bytes remain.
func (c *entryCache) evict(bytesMax int) {
	n := 0
	for ; c.bytes > bytesMax; n++ {
		size := cachedEntrySize(c.ents[n])
		c.bytes -= size
		c.evictedBytes += size
	}
	c.ents = c.ents[n:]
	c.maybeRealloc()
}

// dropUpTo drops the entries up to and including index i.
func (c *entryCache) dropUpTo(i, next raftcore.Index) {
	first := c.firstIndex(next)
	if i < first {
		return
	}
	for _, e := range c.ents[:i+1-first] {
		c.bytes -= cachedEntrySize(e)
		c.evictedBytes += cachedEntrySize(e)
	}
	c.ents = c.ents[i+1-first:]
	c.maybeRealloc()
}

func (c *entryCache) maybeRealloc() {
	if len(c.ents) == 0 {
		c.dropAll()
	} else if c.evictedBytes > c.bytes {
		c.realloc()
	}
}

// realloc copies the entries to a new array, so that evicted ones can be garbage collected.
func (c *entryCache) realloc() {
	c.ents, c.evictedBytes = append(make([]*raftpb.Entry, 0, len(c.ents)+len(c.ents)/4), c.ents...), 0
	c.updateBudget()
}

func (c *entryCache) dropAll() {
	c.ents, c.bytes, c.evictedBytes = nil, 0, 0
	c.updateBudget()
}
