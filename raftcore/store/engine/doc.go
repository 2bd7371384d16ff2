// Package engine implements [JournaledKV], the store.KV of a node.
//
//	     JournaledKV
//	    /     |      \
//	journal  index   sealed files
//
// The journal is append-only and keeps the large values. The index has the keys, the small values and
// pointers into the journal. Sealing later moves old log entries into sorted files.
//
// The engine also counts the live bytes (ledger.go), collects garbage (gc.go), verifies checksums
// (scrub.go), seals (seal.go) and erases deleted data by a deadline (erase.go). It is deterministic and runs
// in the simulator: it reads no clock, starts no goroutine, and reaches files only through its interfaces.
// Package disk supplies those, and schedules the maintenance.
//
// # Erasure
//
// A batch notes, in memory, the Raft groups that lose records other than by retention. With
// file.delete.delay.ms, the marked files with entries of such a Raft group become due. Retention
// does not count, because it would have the same files rewritten again and again. The store keeps
// each Raft group's delay, because the metadata no longer has the settings of a purged topic. After
// a restart it assumes a deletion in each, so the notes need not be durable.
package engine
