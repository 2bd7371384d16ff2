// Package compaction decides which records of a partition are superseded, and computes the commands
// that remove them. Only the partition's leader does this work. It replicates the result as
// partition.Replacement commands, so all replicas hold the same records.
//
// The records that survive are stored in packs, which are Raft entries of compacted records. The
// log is fully compacted up to the offset CleanEnd.
//
// Policy.Plan decides whether a compaction pass is due, and up to which offset (the limit) it may
// compact. A Pass then runs in small steps, each on a new read view of the node's storage:
//
//  1. It maps each key in the dirty range [CleanEnd, limit) to its latest offset.
//  2. It moves the surviving batches before the limit from their original Raft entries into packs.
//     This precedes step 3, because it lets the replicas truncate their Raft logs.
//  3. It rewrites every older pack that loses a record, and joins small packs. No pack may be
//     skipped, however few records it loses, because no later pass maps the same keys.
//  4. It sets CleanEnd to the limit.
//
// A pass can be abandoned after any step. The next pass starts again from CleanEnd.
//
// A record is removed only if it is before the log start, if a later record before the limit has
// the same key, or if it is an expired tombstone. Records without a key are kept, and so is the
// partition's last record.
//
// The package reads no clock, proposes nothing and starts no goroutine. Package actors/cleaner
// runs it.
//
// # Differences from Kafka
//
// No empty batch is stored, and a batch ends at its last surviving record. Kafka keeps empty
// batches to rebuild producer state. Here the state machine holds that state, and some clients
// handle empty batches badly.
//
// The partition's last record stays because Kafka Connect and Kafka Streams read until their
// position reaches the end offset. Without empty batches, only a record gets them there.
//
// Ages use append times, by the clocks of a majority. Producers choose record timestamps freely,
// and one wrong clock must not remove tombstones early.
//
// A topic has a compacting flag besides its cleanup policy. Releases up to 0.2.0 promised to keep
// all records of topics with the policy "compact", so an upgrade must not compact them.
package compaction
