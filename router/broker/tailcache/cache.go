package tailcache

import (
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// These limits keep a Cache within 16 MiB of records. Each Raft group maps to one fixed slot. Raft
// groups that map to the same slot overwrite each other's records.
const (
	slotCount    = 512
	slotBytesMax = 32 << 10
)

// Key identifies a cached read. It holds everything that determines the result of a read, except
// the offset and the byte limit.
type Key struct {
	RaftGroup    raftcore.GroupID
	StoreVersion actors.StoreVersion
	// These fields copy the read options of the same names in partition.ReadOptions.
	CommittedOnly, WithMarkers, WithAppendTimes bool
}

// Cache holds the latest reads at the ends of a node's partitions. The zero value is an empty cache.
// It is safe for concurrent use.
type Cache struct{ slots [slotCount]cacheSlot }

type cacheSlot struct {
	mu           sync.Mutex
	key          Key
	cachedResult *cachedRead // nil until key has been read twice; a single read is not cached
}

// cachedRead is the result of a read that reached the end of the partition. It is immutable.
type cachedRead struct {
	firstOffset raftcore.Offset
	chunk       partition.Chunk
	endOffsets  []raftcore.Offset // the offset after each batch
}

// Get returns the result of a read from the given offset, if it is cached and has at most bytesMax
// bytes. The caller owns the batches.
func (c *Cache) Get(key Key, from raftcore.Offset, bytesMax int) (partition.Chunk, bool) {
	s := &c.slots[key.RaftGroup%slotCount]
	s.mu.Lock()
	read := s.cachedResult
	matches := s.key == key
	s.mu.Unlock()

	if !matches || read == nil || from < read.firstOffset {
		return partition.Chunk{}, false
	}

	first, _ := slices.BinarySearch(read.endOffsets, from+1)
	chunk := read.chunk
	chunk.Batches = chunk.Batches[first:]
	if len(chunk.Batches) == 0 || totalBytes(chunk.Batches) > bytesMax {
		return partition.Chunk{}, false
	}

	chunk.Batches = cloneBatches(chunk.Batches)
	return chunk, true
}

// Put caches a copy of a read result that starts at the given offset. It caches only small results
// that reach the end of the partition. It also skips the first result for each key, so that no copy
// is made for a partition with only one consumer.
func (c *Cache) Put(key Key, from raftcore.Offset, chunk partition.Chunk) {
	end := chunk.HighWatermark
	if key.CommittedOnly {
		end = chunk.LastStable
	}
	if chunk.Next != end || len(chunk.Batches) == 0 || totalBytes(chunk.Batches) > slotBytesMax {
		return
	}

	s := &c.slots[key.RaftGroup%slotCount]
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.key != key {
		s.key = key
		s.cachedResult = nil
	} else if s.cachedResult == nil || from < s.cachedResult.firstOffset {
		s.cachedResult = newCachedRead(from, chunk)
	}
}

// newCachedRead returns a cachedRead with a copy of a read result. It returns nil if a batch has an
// invalid header.
func newCachedRead(from raftcore.Offset, chunk partition.Chunk) *cachedRead {
	read := &cachedRead{firstOffset: from, chunk: chunk, endOffsets: make([]raftcore.Offset, len(chunk.Batches))}
	for i, b := range chunk.Batches {
		info, err := recordbatch.ParseStoredHeader(b)
		if err != nil {
			return nil
		}
		read.endOffsets[i] = raftcore.Offset(info.EndOffset())
	}

	read.chunk.Batches = cloneBatches(chunk.Batches)
	return read
}

// cloneBatches copies batches into one new buffer.
func cloneBatches(batches [][]byte) [][]byte {
	clones := make([][]byte, len(batches))
	buffer := slices.Concat(batches...)
	for i, b := range batches {
		clones[i] = buffer[:len(b):len(b)]
		buffer = buffer[len(b):]
	}
	return clones
}

func totalBytes(batches [][]byte) (n int) {
	for _, b := range batches {
		n += len(b)
	}
	return n
}
