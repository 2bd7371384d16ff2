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
// # Resumable snapshots
//
//  1. The receiver reports the entries that it has kept from earlier transfers. It lists them from
//     the store, so no progress record can disagree with the data.
//  2. The leader sends the applied state, the list of the snapshot's entries and the state
//     machine's data from one view. The receiver deletes kept entries that are not in the list.
//  3. The leader sends the missing entries, from a new view for each chunk. It leaves out those
//     that retention or compaction has deleted meanwhile.
//  4. The receiver installs the snapshot if it has every listed entry, and the leader still has the
//     log that follows. Otherwise the leader returns to step 1 with a newer snapshot.
//
// A snapshot has a fixed last entry, and the rest goes by normal replication. A copy can therefore
// end even if --snapshot-rate is below the write rate. A compacted partition gets newer snapshots
// while each halves a backlog of over 16 MiB, because only the current leader keeps that backlog.
//
// Before the installation, the receiver reads the kept entries back, and all entries if the source
// is the only voter. A move deletes its source, which may be the only intact replica.
//
// # Corruption
//
// The package can replace a corrupt value with an intact copy (repair.go), but the caller must find
// that copy.
package store
