// Package transactional holds the simulator's transactional clients, and the model that checks what
// they observe (invariants 43 to 48).
//
// A Workload runs several pipelines, which are consume-transform-produce applications. Each
// pipeline consumes an endless, fictitious input partition, writes one output record per input, and
// commits its input offset in the same transaction. An instance (process) of a pipeline uses
// version 1 or 2 of Kafka's transaction protocol. Instances abort, stall and crash. An instance may
// also be replaced while it still runs, which makes it a zombie. Requests are lost, delayed and
// duplicated.
//
// The Model represents a transaction as its client does: as a set of records and one input offset.
// Markers, responses and fetched offsets all show whether the transaction committed, and they must
// agree. From the accepted batches and markers, the model also derives each partition's last stable
// offset and the exact result of every read.
//
// The model uses the request and result types of raftcore/transaction, but none of its logic. The
// package reads no clock, and takes all randomness from the caller.
package transactional
