package node

import (
	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/settings"
	"github.com/multiraftd/multiraftd/transport"
)

// memoryBudget holds the sizes of a node's buffers and caches, in bytes. Zero selects the
// component's default.
//
// Buffers shrink on a node with little memory, but each stays large enough for the largest message
// that it must hold. The size limits of records, batches, Raft entries and network messages never
// shrink. Those limits must be equal on all nodes, or one node could not accept what another sends.
type memoryBudget struct {
	nodeInFlightBytesMax      int // limit on the appends in flight on the whole node
	partitionInFlightBytesMax int // limit on the appends in flight for one partition
	// receiveBufferBytesMax limits the memory that each listener uses for incoming messages while
	// it receives or decompresses them.
	receiveBufferBytesMax  int
	responseBufferBytesMax int // limit on responses that clients have not read yet
	// peerSendQueueBytes limits the send queue for one peer. Messages other than AppendEntries may
	// exceed the limit by 25%.
	peerSendQueueBytes int
	// memtableBytes is the size of one memtable. The key-value store has up to four memtables.
	memtableBytes            int
	blockCacheBytes          int // size of the key-value store's block cache
	partitionEntryCacheBytes int // size of each partition's own cache of recent log entries
	// compactionKeyMapBytes is the size of the map of record keys that log compaction builds. The
	// map is allocated only while a compaction runs.
	compactionKeyMapBytes int
}

// httpLimitsFor returns the limits on all request bodies together, and on the header of one request.
// A handler needs about four times the size of a body, and a header up to ten times its size. The
// smallest budget holds the largest body, both compressed and decompressed.
func httpLimitsFor(bytes int64) (bodyBytesMax int64, headerBytesMax int) {
	headers := capacity.Share{Parts: 2 * capacity.HTTPBodies.Parts, MinBytes: capacity.HTTPBodies.MinBytes}
	return capacity.HTTPBodies.Of(bytes), int(headers.Of(bytes) / 256)
}

// largeBatchBytesFor returns the size of the largest batch for which a node has memory.
func largeBatchBytesFor(memoryBytes int64) int {
	if memoryBytes <= 0 {
		return recordbatch.LargeBatchBytesMax
	}
	return int(min(max(memoryBytes/settings.MemoryPerBatchByte, appendBytesMax), recordbatch.LargeBatchBytesMax))
}

// largeEntryLimitsFor lets a node receive entries of any size, which it may have accepted when it had
// more memory.
func largeEntryLimitsFor(memoryBytes int64) transport.LargeEntryLimits {
	return transport.LargeEntryLimits{
		OrdinaryBytesMax: raftcore.OrdinaryEntryBytesMax,
		BytesMax:         raftcore.LargeEntryBytesMax,
		BufferBytesMax:   3 * largeBatchBytesFor(memoryBytes),
	}
}

// memoryBudgetFor returns the shares of the given memory. An argument of 0 means that no memory limit
// is known, and selects the default sizes.
func memoryBudgetFor(bytes int64) memoryBudget {
	if bytes <= 0 || bytes >= capacity.FullBuffersBytes {
		return memoryBudget{}
	}

	size := func(s capacity.Share) int { return int(s.Of(bytes)) }
	return memoryBudget{
		nodeInFlightBytesMax:      size(capacity.AppendsInFlight),
		partitionInFlightBytesMax: max(size(capacity.AppendsInFlight)/4, 16<<20),
		receiveBufferBytesMax:     size(capacity.IncomingMessages),
		responseBufferBytesMax:    size(capacity.Responses),
		peerSendQueueBytes:        size(capacity.PeerSendQueue),
		memtableBytes:             size(capacity.Memtable),
		blockCacheBytes:           size(capacity.BlockCache),
		partitionEntryCacheBytes:  int(max(bytes/256, 1<<20)), // counts toward the shared cache
		compactionKeyMapBytes:     size(capacity.CompactionKeyMap),
	}
}

// writeBatchesPerMemtable is how many maximum-size write batches of Raft log entries fit in one
// memtable of the key-value store.
const writeBatchesPerMemtable = 4
