package topicsetting

const (
	// DefaultPartitionCount is the default partition count.
	DefaultPartitionCount = 4
	// DefaultReplicationFactor is the default replication factor. A cluster with fewer nodes uses its node
	// count.
	DefaultReplicationFactor = 3
)
