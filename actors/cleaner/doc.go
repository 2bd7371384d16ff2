// Package cleaner implements the actor that runs log compaction for the partitions that a node
// leads.
//
// A partition's leader replica sends an actors.CompactionJob when the partition may need a pass
// (one round of compaction). The cleaner runs one pass at a time, so a node needs only one
// in-memory map of record keys. The cleaner reads and filters the records outside the replica's
// actor. It sends each resulting command to the replica, which proposes it to Raft. The compaction
// logic itself is in raftcore/compaction.
//
// Like the replicas, the cleaner starts no goroutine and reads no clock, so it can run in the
// deterministic simulator.
//
// This package is not a public API, and can change in any release.
package cleaner
