// Package backup creates, verifies and restores backups of a multiraftd cluster. It implements
// mrctl backup and mrctl restore.
//
//   - [Backup] copies users, ACLs, committed offsets and records to a directory or another [Place],
//     and then writes the manifest.
//   - [Verify] checks every file of a backup against the manifest. It needs no cluster.
//   - [Restore] verifies a backup, and fails with [ErrRefused] if the cluster cannot take something
//     that belongs to the records. Otherwise it restores the topics with all of that.
//   - [RestoreFromRemote] restores tiered topics from the bucket of their tiered storage instead.
//   - [Open] reads the description of a backup, one restore point at a time.
//
// Each partition is copied from its log start offset to its linearizable end offset at the time its
// copy starts. A backup is therefore not a consistent snapshot across partitions.
//
// The package does not encrypt data or compress records, and does not schedule backups. A backup
// does not include cluster membership, replica placement or producer state.
//
// # Files
//
//	manifest.json                                        describes the backup; written last
//	topic-7/00003-00000000000000001200.batches           topic ID, partition, first offset
//	topic-7/00003-00000000000000001200-1a2b3c4d.batches  the same, with a suffix unique to a run
//	index-0123456789abcdef.jsonl.gz                      the manifest's lists
//	point-0123456789abcdef.jsonl.gz                      one restore point
//	offsets-0123456789abcdef.jsonl.gz                    committed offsets for a later run
//	unfinished                                           marks a first backup in progress
//
// A segment file is a sequence of Kafka record batches (format 2) in offset order, as stored in
// the partition. The leader epoch field of each batch holds the time, in seconds, at which the
// batch was stored. A batch's CRC covers neither that field nor the base offset, so the manifest
// holds a SHA-256 checksum of each segment, as well as one of itself.
//
// The manifest is replaced atomically, and a location without a manifest contains no backup. An
// interrupted backup is therefore never mistaken for a complete one, and the previous backup stays
// valid until the new manifest replaces it.
//
// The format has nine versions, which docs/internals/backup-format.md describes. Backup writes
// version 9, also when it adds to an older backup, and all versions can be read. A build rejects
// newer versions.
//
// In version 9, manifest.json names an index file, which names the segments and one file per
// restore point. Each file is named together with its checksum, and is never modified. A run reads
// only the oldest and the latest point.
//
// Backup and Restore fail with client.UpgradeIncomplete if the cluster version is below 11.
//
// # Restore points
//
// A restore point is the state of the cluster at one backup run, and a backup can keep several.
// Each [Point] records an offset range per partition.
//
// All points share the segment files, so a point adds only an entry per partition. The
// offsets within a point are contiguous. Between points there can be gaps, where retention deleted
// records before they were copied. Backup merges small segments when there are many.
//
// A file that no point needs is listed as unused in the manifest and deleted by the first backup
// that runs at least a day later. The delay lets readers of an older manifest finish.
//
// A restore can stop at any time (RestoreOptions.Until), because each batch records when it was
// stored and leaders store batches in time order. Data outside the batches, such as topic configs,
// comes from the last point before that time.
//
// A Place needs no lock. Concurrent backups use unique file names and do not delete each other's
// files. If the Place implements [Swapper], only one of them succeeds in replacing the manifest.
//
// # Compacted topics
//
// Compaction leaves gaps, which are offsets without a record. A segment's offset range includes the
// gaps before and inside its batches, and the manifest counts those offsets. Offsets that retention
// deleted lie between segments instead, so the two cases can be told apart.
//
// While Backup copies a partition, compaction may remove a record because its key has a newer
// record beyond the end of the copy. The cluster then extends the read, so that the copy holds
// every key. For the same reason, a point-in-time restore never ends below Partition.Horizon, where
// it could lack a key.
//
// If a tombstone expires before it is copied, extending the copy would keep the deleted key's old
// value. Backup then copies the partition again from its start. It also does so when incremental
// backups have doubled the size of the copy. Each full copy, with the records added to it later, is
// called a generation. A restore point names the generation that it uses, and an earlier generation
// stays for as long as a restore point needs it.
//
// # Transactions
//
// A backup holds only committed records, without the transactional flag. Markers and aborted
// records become gaps. A run must not store the offsets of a transaction without its records. It
// therefore reads the committed offsets, then lists the topics, and then notes their high
// watermarks. The offsets are safe to store once every partition has been copied up to its noted
// high watermark.
//
// If an open transaction prevents that for longer than Options.Timeout, the run stores the safe
// offsets of an earlier run, saves its own for a later run, and reports a [Holdback].
//
// A restored partition ends at its last record. A committed offset in the gap after that record is
// lowered to the partition's end, where it still means that every record has been consumed.
//
// # Restoring
//
// Restore preserves the keys, values, headers, timestamps and offsets of records. It appends them
// with its own idempotent producer, so a leader change or a lost response does not create
// duplicates. It merges small uncompressed batches to reduce the number of Raft entries. If a
// record is acknowledged at a different offset than it has in the backup, another client is writing
// to the topic, and Restore fails with [ErrForeign].
//
// A topic with gaps is appended with client.ProducerConfig.KeepOffsets, and is then read back to
// check that the gaps are empty. Every topic is created with compaction off. Restore turns it on at
// the end if Topic.Compacting is set.
//
// The topic's timestamp settings do not apply to restored records; see
// client.ProducerConfig.KeepTimestamps.
//
// Restore creates each topic with a request ID derived from the backup ID, the topic ID and the
// topic name. An interrupted restore can therefore recognize the topics that it created. It
// compares their records with the backup and appends the rest.
//
// A partition whose log start offset was above 0 is restored with the same start offset. Set
// RestoreOptions.Renumber to restore the partition from offset 0 instead.
//
// # Consumer groups
//
// Backup reads the committed offsets before it copies any partition, so the backup covers every
// record that a consumer group had consumed. The manifest stores the offsets with their partition,
// limited to the offset range that was copied.
//
// Restore commits the offsets after all records have been restored, and only in the restored
// topics. It fails if a consumer group has members. Repeating a finished restore keeps the groups'
// progress. Until a restore is marked as finished, repeating it sets the offsets again, because a
// consumer that started too early may have committed the end of the partition.
//
// # Queues
//
// Backup reads the delivery state of queues before it copies any partition, and stores it with each
// topic. Restore clamps that state to the restored records. Whenever the exact state is
// unavailable, a job is delivered again rather than skipped.
//
// # Users and ACLs
//
// The deny ACLs of the topics are restored first, and allow ACLs last. By default, users and allow
// ACLs are restored only into a cluster that has neither, so that a restore does not bring back a
// revoked permission. A backup contains salted SCRAM keys, never passwords.
//
// # Untrusted backups
//
// The package treats a backup as untrusted input:
//
//   - Segment file names must match the numeric pattern above.
//   - Only regular files inside the backup directory are opened, even if it contains symlinks.
//   - The manifest has a size limit, and must be byte for byte what this package would write.
//   - An index, restore point or history file may decompress to at most 64 times its size.
//   - A batch must fit in the rest of its file, and may decompress to at most 8 MiB.
package backup
