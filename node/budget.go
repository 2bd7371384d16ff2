package node

import "github.com/multiraftd/multiraftd/raftcore/compaction"

// fullBudgetMemoryBytes is the amount of memory that a node needs for its default buffer and
// cache sizes. With less memory, the sizes shrink proportionally.
const fullBudgetMemoryBytes = 4 << 30

// memoryBudget holds the sizes of a node's buffers and caches, in bytes. Zero selects the
// component's default.
//
// The maximum sizes of a record, batch, entry and frame do not shrink with the memory. They must be
// equal on all nodes, or one node could not accept what another sends. Each buffer therefore has a
// minimum size.
type memoryBudget struct {
	nodeInFlightBytesMax      int // limit on the appends in flight on the whole node
	partitionInFlightBytesMax int // limit on the appends in flight for one partition
	partlyReceivedBytesMax    int // limit on partly received or decompressed messages, per listener
	unreadResponseBytesMax    int // limit on responses that clients have not read yet
	// Limit on the send queue for one peer. Messages other than appends may exceed it by 25%.
	peerSendQueueBytes       int
	memtableBytes            int // size of one of the store's memtables (there are up to four)
	blockCacheBytes          int // the store's block cache
	partitionEntryCacheBytes int // cached recent log entries of one partition
	sharedEntryCacheBytes    int // cached recent log entries of all partitions
	keyMapBytes              int // the key map of a compaction pass, allocated only during the pass
}

// keyMapMemoryDivisor is the ratio of a node's memory to the size of the compaction key map.
const keyMapMemoryDivisor = 16

// memoryBudgetFor divides the given memory among the components. Zero means that no limit is known.
func memoryBudgetFor(bytes int64) memoryBudget {
	if bytes <= 0 || bytes >= fullBudgetMemoryBytes {
		return memoryBudget{}
	}
	part := func(full, floor int) int { return max(int(int64(full)*bytes/fullBudgetMemoryBytes), floor) }
	return memoryBudget{
		nodeInFlightBytesMax: part(256<<20, 32<<20), partitionInFlightBytesMax: part(64<<20, 16<<20), partlyReceivedBytesMax: part(128<<20, 40<<20), unreadResponseBytesMax: part(64<<20, 20<<20),
		peerSendQueueBytes: part(64<<20, 16<<20), memtableBytes: part(64<<20, 8<<20), blockCacheBytes: part(64<<20, 4<<20), partitionEntryCacheBytes: part(16<<20, 1<<20), sharedEntryCacheBytes: part(128<<20, 16<<20),
		keyMapBytes: int(min(max(bytes/keyMapMemoryDivisor, 1), compaction.KeyMapBytesMax)),
	}
}

// commitsPerMemtable is how many maximum-size commits of the log writer fit in one memtable.
const commitsPerMemtable = 4
