// Package backup copies the records of a cluster into a folder or another Place, checks such places, and appends what is in them to a
// cluster.
//
//	Backup    users and rules, consumer groups --> positions, topics --Reader.NextBatch--> segments, then the manifest
//	Verify    manifest, segments: is everything there as it was written
//	Restore   Verify, then topics under a request id of the backup, segments --Producer.AppendBatch--> partitions,
//	          then positions --> consumer groups, then users and rules
//
// # The files
//
//	manifest.json                                         what is in the backup; written last, put into its place at once
//	topic-7/00003-00000000000000001200.batches            topic id, partition, offset of the first record
//	topic-7/00003-00000000000000001200-1a2b3c4d.batches   the same, of a run that others may go beside
//	unfinished                                            there while a first backup is made: what a killed one left may go
//
// A segment is record batches (Kafka's format 2) as the partition stores them, compressed or not, one after the other,
// without a gap in their offsets: nothing around them, nothing decoded. In the place of the leader's epoch, which belongs to another
// cluster, they have the second in which they were stored. Each batch has a checksum of its own, which does not cover these and its offset; each segment has a SHA-256 in the manifest, and the manifest has its own. A folder without a manifest is no
// backup, whatever else is in it: so one that was cut short is never taken for a whole one, and adding to a backup
// leaves the old one whole until the new manifest takes the place of the old.
//
// The format has five versions. The first knows neither compressed batches nor Kafka's settings of topics, the second no consumer
// groups, the third no points in time, users and rules, the fourth no recovery numbers and no unique segment names without points.
// A backup is of the first one that has what is in it, so that earlier builds restore it; they refuse others by their number.
//
// Every partition is copied from its log start to the linearizable end that it has when its turn comes. Partitions
// are not copied at one instant: between them there is no order, as there is none between their records.
//
// # Points in time
//
// A backup may keep points: what each partition had at that time, from one offset to another. Segments belong to none of them, so a point
// costs some bytes a partition. What no point needs any more is noted in the manifest, and removed by the first run a day later: who reads
// an older manifest finds its files. Between segments there may be gaps, of records that had gone before they were copied; within a point
// there are none. When there are many small segments, they are joined.
//
// Places need no locks. Concurrent runs give their files unique names and never delete each other's. The manifest is replaced
// conditionally (Swapper), so only one of them succeeds.
//
// A restore may stop at any moment: each batch says when it was stored, and leaders store in the order of time. What is not in the batches,
// such as settings, is as at the last point before the moment.
//
// # Restoring
//
// Records come back with their keys, values, headers, timestamps and offsets. They are appended by a producer of the
// restore, whose ids and sequences replace those of the producers that wrote them, which belong to another cluster
// or topic. So a change of leaders or a lost answer stores nothing twice. Small batches are joined: a record is the
// same in whatever batch, and a million batches of one record take as many entries of the log. Every acknowledgement
// must name the offset that the record had, else something else appends to the topic, and the restore says so.
//
// A topic is created under a request id made of the backup's id, the topic's and the name. So a restore that was cut
// short finds its own topics again, and nobody else's: it compares all that is in them with the backup, and goes on
// behind it.
//
// A partition whose first records had gone when it was copied is created with the first offset that it had. Clusters before version 4
// let all begin at 0: there it can only be restored under other offsets, which Renumber allows.
//
// # Consumer groups
//
//	Backup    positions of all groups, then the partitions: what a group has read is there, and is copied
//	Restore   the records of all topics, then the positions, under the ids that the topics have there
//
// Each partition in the manifest has the positions in it, within what was copied of it. So they are renewed, kept and restored with it.
// A group in the cluster is given its positions only if all that it has committed there is what the backup says: so a restore can be
// repeated, and topics restored one after the other, and no group that works loses anything.
//
// # Users and rules
//
// They are restored last, so that nobody gets in before the records are there, and by default only where the cluster has none: a rule that
// was taken back must not come back with a topic. Of passwords there are salted keys.
//
// # Hostile folders
//
// A folder may come from anywhere. Names of files must be those that are made from numbers; they are opened
// below the folder, whatever links are in it, and only if they are plain files. A manifest is read up to a limit, and
// a batch if its length fits the rest of its file; a compressed one is unpacked to 8 MiB at most. The manifest must be, byte for byte, what this package writes.
//
// It does not encrypt, compress what is not compressed, or copy nodes, placement and producers' sessions. When backups are made is for others
// to say.
package backup
