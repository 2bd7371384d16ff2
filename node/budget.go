package node

// memoryFull is the memory from which on a node has the limits of one that may use all of its machine's: each room's
// defaults. With less, each has its share of what there is.
const memoryFull = 4 << 30

// budget is what a node's rooms may hold, in bytes; 0 = what they have by default.
//
// Not here are limits of what is being worked on, whatever there is: a record, a batch, an entry and a frame are as large on
// all nodes of a cluster, or one could not take what another one sends. They are why a share has a floor.
type budget struct {
	admitted  int // appends that have not ended, of the whole node
	partition int // of it, for one partition
	partial   int // messages that have begun and not ended, and what compressed ones inflate to, on each of the addresses
	outflow   int // what clients have not taken
	queue     int // what waits for one peer; a quarter on top for what is no append
	memtable  int // of the store; up to four of them
	blocks    int // the store's cache
	entries   int // recent ones that are kept of one partition's log
	recent    int // and of all partitions' logs
}

// budgetOf divides so many bytes; 0 = no limit is known.
func budgetOf(bytes int64) budget {
	if bytes <= 0 || bytes >= memoryFull {
		return budget{}
	}
	part := func(full, floor int) int { return max(int(int64(full)*bytes/memoryFull), floor) }
	return budget{
		admitted: part(256<<20, 32<<20), partition: part(64<<20, 16<<20), partial: part(128<<20, 40<<20), outflow: part(64<<20, 20<<20),
		queue: part(64<<20, 16<<20), memtable: part(64<<20, 8<<20), blocks: part(64<<20, 4<<20), entries: part(16<<20, 1<<20), recent: part(128<<20, 16<<20),
	}
}

// commitShare is the part of a memtable that one commit of the log may take.
const commitShare = 4
