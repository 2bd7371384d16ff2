// Package store implements a node's persistent storage: the key layout, the log and state of each
// Raft group, and the key-value stores that hold them.
//
//	Log (a raft.Storage, one per Raft group)          LoadNodeRecord, LoadReplicas
//	        |  operations into a Batch                        |  reads
//	        v                                                 v
//	     KV.Commit(batch, sync)                           KV.View()
//	        |                                                 |
//	        +---- JournaledKV, Pebble alone, or MemKV --------+
//	                |                 |                   |
//	        journal: large      index: keys, small  sealed files: old
//	        values, synced      values, pointers    entries, sorted
//
// The code above KV does no I/O of its own: it adds operations to batches, which the caller
// commits, and reads from views. A Log belongs to its replica's actor. Commits belong to the
// LogWriter, the actor that writes the batches of all replicas. Any goroutine may take and use a
// View.
//
// The package does not acknowledge writes or decide which entries are committed. Only the code in
// pebble*.go reads a clock. An open store on disk runs six goroutines besides Pebble's own; a
// MemKV runs none.
//
// # Key layout
//
// A key starts with one byte for its key space (0, 1 or 2), followed by big-endian IDs. A capital
// letter below is a literal byte, and "group" is a Raft group ID. Each value starts with the
// version of its encoding.
//
//	0 F                         storage format
//	0 N                         node record: cluster ID, store ID, node ID, start count
//	0 S                         boot IDs of the most recent starts
//	0 K                         supported cluster version, and since when
//	0 R                         number of the last recovery from a minority of disks
//	0 D group                   marker of a corrupt replica
//	0 J ...                     replay position, space accounting, sealed runs, cursors; not in views
//	1 group I                   replica identity: replica ID, generation, tombstone
//	1 group H                   Raft hard state
//	2 group generation A        applied state: index, hash, ConfState, truncated position
//	2 group generation M ...    state machine data
//	2 group generation L index  log entries
//
// A generation is one complete copy of a Raft group's data. A snapshot is a key range in space 2.
// It never includes the hard state, because a replica that copied another's vote could vote twice
// in one term. The sender reads the snapshot from one View (snapshot.go), and the receiver writes
// it to the next generation (staging.go). That generation has no effect until a single batch makes
// it current and deletes the old one. ResumableSnapshot and PartialCopy let several transfers
// contribute to one generation, without a long-lived View.
//
// # Failures
//
// Pebble's Commit returns nil after a failed fsync and panics after a failed write. This package
// turns both into an error from KV.Commit and one call of OnFatal. After that no commit succeeds,
// and Pebble is not called again, not even to close it (pebble_fail.go). OnFatal may return,
// because a node can run as a library, and only the command-line programs exit the process. The
// Fatalf method that Pebble calls blocks forever instead of returning.
//
// Corruption that Pebble would mistake for the end of its write-ahead log (WAL) is detected before
// Pebble is opened (pebble_wal.go), and so are incomplete and mixed copies (checkBeforeOpen). The
// package can replace a corrupt value with an intact copy (repair.go), but the caller must find that
// copy. If a store cannot be trusted as a whole, opening it fails and the node must be replaced.
//
// # Compatibility
//
// While the cluster version does not allow the journal, the store uses only Pebble and its WAL, so
// that older builds can open it. Open migrates it later (pebble_migrate.go). Values that are
// already in Pebble stay there until they are deleted or sealed.
//
// A Pebble directory written by another program is rejected, unmodified, because its comparer has a
// different name.
package store
