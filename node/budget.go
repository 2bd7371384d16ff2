package node

// fullBudgetBytes is the memory size at or above which every component uses its default limits.
// With less memory, the limits shrink proportionally.
const fullBudgetBytes = 4 << 30

// memoryBudget holds the sizes of a node's buffers and caches, in bytes. Zero selects the
// component's default.
//
// The maximum sizes of a record, batch, entry and frame are not part of the budget. They must be
// equal on all nodes, or one node could not accept what another sends. Each budget therefore has a
// minimum.
type memoryBudget struct {
	admitted       int // appends in flight on the whole node
	partition      int // appends in flight for one partition
	partial        int // partly received or decompressed messages, per listener
	responses      int // responses that clients have not read yet
	peerQueue      int // send queue of one peer; non-append messages may use a quarter more
	memtable       int // one memtable of the store, which has up to four
	blockCache     int // the store's block cache
	partitionCache int // cached recent log entries of one partition
	entryCache     int // cached recent log entries of all partitions
}

// budgetOf divides the given memory among the components. Zero means that no limit is known.
func budgetOf(bytes int64) memoryBudget {
	if bytes <= 0 || bytes >= fullBudgetBytes {
		return memoryBudget{}
	}
	part := func(full, floor int) int { return max(int(int64(full)*bytes/fullBudgetBytes), floor) }
	return memoryBudget{
		admitted: part(256<<20, 32<<20), partition: part(64<<20, 16<<20), partial: part(128<<20, 40<<20), responses: part(64<<20, 20<<20),
		peerQueue: part(64<<20, 16<<20), memtable: part(64<<20, 8<<20), blockCache: part(64<<20, 4<<20), partitionCache: part(16<<20, 1<<20), entryCache: part(128<<20, 16<<20),
	}
}

// commitsPerMemtable limits one commit of the log writer to this fraction (1/n) of a memtable.
const commitsPerMemtable = 4
