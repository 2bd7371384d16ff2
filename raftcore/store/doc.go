// Package store holds the log and state of each Raft group in a key-value store, [KV].
//
//	Log (a raft.Storage, one per Raft group)          LoadNodeRecord, LoadReplicas
//	        |  operations into a Batch                        |  reads
//	        v                                                 v
//	     KV.Commit(batch, sync)                           KV.View()
//
// [MemKV] is a KV for tests. Package engine implements the KV that nodes use, and package disk opens
// it on real files. disk imports engine, which imports this package. Package layout lists the keys.
//
// The code above KV does no I/O of its own: it adds operations to batches, which the caller
// commits, and reads from views. A Log belongs to its replica's actor. Commits belong to the
// LogWriter, the actor that writes the batches of all replicas. Any goroutine may take and use a
// View.
//
// The package does not acknowledge writes or decide which entries are committed. It reads no clock and
// starts no goroutine.
//
// # Generations
//
// A generation is one complete copy of a Raft group's data. A snapshot is a key range in space 2.
// It never includes the hard state, because a replica that copied another's vote could vote twice
// in one term. The sender reads the snapshot from one View (snapshot.go), and the receiver writes
// it to the next generation (staging.go). That generation has no effect until a single batch makes
// it current and deletes the old one. ResumableSnapshot and PartialCopy let several transfers
// contribute to one generation, without a long-lived View.
//
// # Corruption
//
// The package can replace a corrupt value with an intact copy (repair.go), but the caller must find
// that copy.
package store
