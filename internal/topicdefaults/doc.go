// Package topicdefaults holds the partition count and replication factor of a topic whose creator
// specifies neither, in a cluster that sets no defaults of its own.
package topicdefaults

const (
	// PartitionCount is the default partition count.
	PartitionCount = 4
	// ReplicationFactor is the default replication factor. A cluster with fewer nodes uses its node
	// count.
	ReplicationFactor = 3
)
