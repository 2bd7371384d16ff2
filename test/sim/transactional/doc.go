// Package transactional holds the simulator's transactional clients, and the model that checks what
// they observe (invariants 43 to 48).
//
// A Workload runs several pipelines. Each pipeline consumes an endless, fictitious input partition,
// writes one output record per input, and commits its input offset in the same transaction. The
// instances of a pipeline use either version of Kafka's transaction protocol. They abort, stall and
// crash, and are replaced while they still run, which makes them zombies. Their requests are lost,
// delayed and duplicated.
//
// The Model knows a transaction as its client does: as a set of records and one offset. Markers,
// responses and fetched offsets are all evidence of the transaction's result, and must agree. From
// the accepted batches and markers, the model also derives each partition's last stable offset and
// the exact result of every read.
//
// The model uses the request and result types of raftcore/transaction, but none of its logic. The
// package reads no clock, and takes all randomness from the caller.
package transactional
