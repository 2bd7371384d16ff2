package queues

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/flow"
)

const (
	// cachedBatchesMax is the limit per queue and partition: one batch for new jobs, and one for retries.
	cachedBatchesMax = 2
	// cachedBatchIdleMax is how long an unused batch stays in memory.
	cachedBatchIdleMax = 5 * time.Second
	// cachedBatchOverheadBytes covers the structs and the map entry of a batch.
	cachedBatchOverheadBytes = 512
)

// batchCache keeps the batches that workers are taking a few jobs at a time.
//
// Nothing invalidates an entry. A committed batch changes only when the log start passes its records,
// or when compaction rewrites it, so cachedReads compares both with the store before each use.
//
// A full cache refuses a batch instead of evicting those of other partitions. Workers visit the
// partitions in turn, so every batch would be evicted before its next use.
type batchCache struct {
	bytesMax int

	mu      sync.Mutex
	batches map[batchCacheKey][]cachedBatch // the most recently added is last
	bytes   int
}

type batchCacheKey struct {
	raftGroup    raftcore.GroupID
	subscription uint64
	// isReadCommitted keeps aborted records from a queue whose isolation level has changed.
	isReadCommitted bool
}

type cachedBatch struct {
	*recordbatch.Indexed
	revision uint64 // the partition's compaction revision when the batch was read
	usedAt   time.Time
}

func (b cachedBatch) memoryBytes() int { return b.Bytes() + cachedBatchOverheadBytes }

func (b cachedBatch) covers(o raftcore.Offset) bool {
	base, end := b.Offsets()
	return base <= int64(o) && int64(o) < end
}

// newBatchCache returns a cache of half the size of the node's response buffer.
func newBatchCache(responseBufferBytes int) *batchCache {
	return &batchCache{
		bytesMax: cmp.Or(responseBufferBytes, flow.ResponseBufferBytesMax) / 2,
		batches:  map[batchCacheKey][]cachedBatch{},
	}
}

// find returns the batch that covers an offset. It may have deleted records.
func (c *batchCache) find(key batchCacheKey, o raftcore.Offset) (_ cachedBatch, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	batches := c.batches[key]
	for i := range batches {
		if batches[i].covers(o) {
			batches[i].usedAt = time.Now()
			return batches[i], true
		}
	}
	return cachedBatch{}, false
}

// add caches a copy of an uncompressed batch, if there is space for it.
func (c *batchCache) add(key batchCacheKey, batch []byte, revision uint64) {
	// The fetch reports a batch that cannot be decoded.
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil {
		return
	}

	// The space is reserved first, so that concurrent copies stay within the limit too.
	bytes := recordbatch.IndexedBytes(batch, &info) + cachedBatchOverheadBytes
	if !c.reserve(key, raftcore.Offset(info.BaseOffset), revision, bytes) {
		return
	}
	indexed, err := recordbatch.Index(batch)

	c.mu.Lock()
	defer c.mu.Unlock()

	if err != nil {
		c.bytes -= bytes
		return
	}

	// A concurrent fetch may have added the same batch.
	c.remove(key, func(b cachedBatch) bool { return b.covers(raftcore.Offset(info.BaseOffset)) })
	if len(c.batches[key]) == cachedBatchesMax {
		c.removeLeastRecent(key)
	}
	c.batches[key] = append(c.batches[key], cachedBatch{indexed, revision, time.Now()})
}

// reserve makes space for a new batch at the expense of the other batches of its key.
func (c *batchCache) reserve(key batchCacheKey, base raftcore.Offset, revision uint64, bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.remove(key, func(b cachedBatch) bool { return b.revision != revision })
	if bytes > c.bytesMax || slices.ContainsFunc(c.batches[key], func(b cachedBatch) bool { return b.covers(base) }) {
		return false
	}

	for c.bytes+bytes > c.bytesMax {
		if len(c.batches[key]) == 0 {
			return false
		}
		c.removeLeastRecent(key)
	}

	c.bytes += bytes
	return true
}

func (c *batchCache) removeLeastRecent(key batchCacheKey) {
	oldest := slices.MinFunc(c.batches[key], func(a, b cachedBatch) int { return a.usedAt.Compare(b.usedAt) })
	c.remove(key, func(b cachedBatch) bool { return b.Indexed == oldest.Indexed })
}

// remove deletes the selected batches of a key. The caller must hold c.mu.
func (c *batchCache) remove(key batchCacheKey, isSelected func(cachedBatch) bool) {
	kept := slices.DeleteFunc(c.batches[key], func(b cachedBatch) bool {
		if !isSelected(b) {
			return false
		}
		c.bytes -= b.memoryBytes()
		return true
	})

	if len(kept) == 0 {
		delete(c.batches, key)
	} else {
		c.batches[key] = kept
	}
}

func (c *batchCache) removeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()

	for key := range c.batches {
		c.remove(key, func(b cachedBatch) bool { return time.Since(b.usedAt) > cachedBatchIdleMax })
	}
}

// cachedReads is the share.BatchCache of one fetch from one partition.
type cachedReads struct {
	cache       *batchCache
	key         batchCacheKey
	loadSummary func() (partition.Summary, error)
	revision    uint64 // the compaction revision of the latest read from the store
}

func (r *cachedReads) Find(o raftcore.Offset) *recordbatch.Indexed {
	b, ok := r.cache.find(r.key, o)
	if !ok {
		return nil
	}

	// After an error, the read from the store reports the cause.
	stored, err := r.loadSummary()
	if err != nil || o < stored.LogStart || b.revision != stored.Revision {
		return nil
	}
	return b.Indexed
}

func (r *cachedReads) Add(batch []byte) { r.cache.add(r.key, batch, r.revision) }
