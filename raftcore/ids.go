package raftcore

// GroupID identifies a Raft group in a cluster. IDs are never reused.
type GroupID uint64

// MetadataGroup is the ID of the Raft group that holds the cluster's metadata.
const MetadataGroup GroupID = 1

// ReplicaID identifies a member of one Raft group. etcd/raft calls this the node ID. A Raft group
// never reuses the ID of a removed replica. The initial replicas of the metadata Raft group use
// their node IDs as replica IDs.
type ReplicaID uint64

// NodeID identifies a node in the cluster.
type NodeID uint64

// Index is a position in a Raft group's log. It differs from the Offset that users see: elections
// and membership changes consume indexes but not offsets.
type Index uint64

// Offset is the position of a record in its partition. Offsets are assigned consecutively, by
// default from 0. Compaction and transactions can leave offsets without a visible record.
type Offset int64

// Position identifies a Raft log entry by index and term.
type Position struct {
	Index Index
	Term  uint64
}
