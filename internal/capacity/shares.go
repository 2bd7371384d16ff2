package capacity

const (
	// Parts is the number of equal parts into which the shares divide a node's memory.
	Parts = 128
	// FullBuffersBytes is the memory at which the buffers and caches stop growing.
	FullBuffersBytes = 4 << 30

	mib = 1 << 20
)

// Share is the memory for one purpose.
type Share struct {
	Parts int64 // of each instance
	// Instances is how many buffers of this size a node of a three-node cluster has.
	Instances int64
	// MinBytes overrides Parts on a small node. For a buffer, it holds the largest message.
	MinBytes int64
	// IsState is set if the share keeps growing beyond FullBuffersBytes.
	IsState bool
}

// The shares for what clients leave behind. They follow the smallest node, because replicas move.
var (
	Replicas         = Share{12, 1, 12 * mib, true}
	Offsets          = Share{8, 1, 8 * mib, true} // consumer groups and their committed offsets
	Members          = Share{4, 1, 4 * mib, true} // members and unfinished joins
	TransactionalIDs = Share{4, 1, 4 * mib, true}
	Producers        = Share{8, 1, 8 * mib, true}
	Queues           = Share{2, 1, 8 * mib, true} // the delivery state that is not spilled
	Schemas          = Share{2, 1, 16 * mib, false}
)

// The shares for buffers and caches.
var (
	AppendsInFlight  = Share{8, 1, 32 * mib, false}
	IncomingMessages = Share{4, 3, 40 * mib, false} // for gRPC clients, Kafka clients and peers
	// KafkaSessions is for fetch sessions, share sessions and share members. The Kafka server gives each
	// half of its IncomingMessages.
	KafkaSessions    = Share{IncomingMessages.Parts / 2, 3, IncomingMessages.MinBytes / 2, false}
	Responses        = Share{2, 1, 20 * mib, false}
	PeerSendQueue    = Share{2, 2, 16 * mib, false}
	HTTPBodies       = Share{4, 1, 16 * mib, false}
	FilteredRecords  = Share{4, 1, 16 * mib, false} // the records that the console's filters have parsed
	Memtable         = Share{2, 4, 8 * mib, false}
	BlockCache       = Share{2, 1, 4 * mib, false}
	EntryCache       = Share{3, 1, 16 * mib, false}
	RecentRecords    = Share{1, 1, mib, false} // for consumers that follow a producer
	CompactionKeyMap = Share{4, 1, 1, false}
	RemoteObject     = Share{4, 2, mib, false}
	RemoteCache      = Share{4, 1, mib, false}
	Connections      = Share{16, 1, 0, true}
	// rest is for the Go runtime and the cluster metadata.
	rest = Share{2, 1, 0, true}
)

// Shares lists all shares. Together they have exactly Parts parts.
var Shares = []Share{
	Replicas, Offsets, Members, TransactionalIDs, Producers, Queues, Schemas,
	AppendsInFlight, IncomingMessages, KafkaSessions, Responses, PeerSendQueue, HTTPBodies, FilteredRecords,
	Memtable, BlockCache, EntryCache, RecentRecords, CompactionKeyMap, RemoteObject, RemoteCache, Connections, rest,
}

// Of returns the size of one instance on a node with the given memory. Without a memory limit, which
// is 0, a buffer has its full size, and a share for state is 0, which means unlimited.
func (s Share) Of(memoryBytes int64) int64 {
	switch {
	case s.IsState && memoryBytes <= 0:
		return 0
	case !s.IsState && (memoryBytes <= 0 || memoryBytes > FullBuffersBytes):
		memoryBytes = FullBuffersBytes
	}
	return max(memoryBytes/Parts*s.Parts, s.MinBytes)
}

// MemoryFor returns the memory at which one instance has the given size, or 0 if any memory is enough.
func (s Share) MemoryFor(bytes int64) int64 {
	if bytes <= s.MinBytes {
		return 0
	}
	return (bytes + s.Parts - 1) / s.Parts * Parts
}

// replicaBytes is the memory of an idle replica.
const replicaBytes = 32 << 10

// ReplicasMax returns how many replicas fit on a node with the given memory, or 0 if it has no limit.
func ReplicasMax(memoryBytes int64) int64 { return Replicas.Of(memoryBytes) / replicaBytes }
