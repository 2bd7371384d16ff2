// Package clienttest provides an in-memory multiraftd cluster for testing client code. Its nodes
// run in the test process and serve LogService, AdminService and ConsumerService on loopback ports.
// [StartOn] runs them on a network that the caller supplies.
//
// Partitions deduplicate batches as multiraftd does: by producer ID, epoch and sequence number,
// with a window of five batches. A test can therefore check that a client stores each record once
// and in order while leaders move, nodes stop, and an injected [Fault] rejects requests, drops
// responses or breaks connections.
//
// The cluster does not run Raft or write to disk. By default it does not forward appends either: a
// node that is not the leader responds with NOT_LEADER.
package clienttest
