package client

import "github.com/multiraftd/multiraftd/proto/partitioner"

// AnyPartition lets the Producer choose the partition. Records with a key are partitioned by the
// key's hash. Records without a key fill one batch and then move to the next partition.
const AnyPartition = -1

// KeyPartition returns the partition for key in a topic with n partitions. The result is the same
// as that of Kafka's default partitioner.
func KeyPartition(key []byte, n int) int { return partitioner.Of(key, n) }
