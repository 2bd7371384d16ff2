// Package copier keeps the mirrored topics of a cluster, their committed offsets and their queues up to
// date with the source. It implements `mrctl mirror run`.
//
// [Run] is the copier. It is a client of both clusters, so the nodes store no foreign credentials.
// It has no state of its own: a partition's end offset is its checkpoint, and every append is
// conditional on that offset. A copier can therefore be killed at any time, and several can run at
// once.
//
// The copier has these goroutines:
//
//   - One per partition converts and appends records (partition.go).
//   - One per source broker fetches for all the partitions that it leads (source.Fetcher).
//   - One discovers topics, and copies committed offsets, queues and log start offsets (run.go). It
//     starts no partition before the check of the ACLs and schemas has passed (admission.go).
//   - At most one compares the keys of a compacted topic after a gap (verify_keys.go).
//   - One reports lag and errors to the metadata leader (report.go).
//
// The copier never promotes a topic or writes to the source. Package mirror has those commands.
//
// # What is copied
//
//   - Only committed records are copied, without the source's producer IDs. No foreign transaction
//     can then hang here, and no foreign producer ID can make a local batch look like a duplicate.
//   - Missed and diverged ranges are stored in the metadata. The evidence expires at the source, so
//     a restarted copier could not find them again.
//   - If the source enforces ACLs, or may do so, this cluster must too, and gets the deny ACLs
//     first. Records that were readable for a moment have leaked.
//   - The topic _schemas is copied whole and first, and never merged. Two registries that both
//     assign IDs can conflict at any later time.
//   - A multiraftd source also sends its append times (package kafkatag). It retains by append
//     time, so a record's own timestamp could expire the copy early.
//   - Copied offsets have the leader epoch -1, because leader epochs here are Raft terms. With the
//     source's epoch, the Java consumer reports a truncation or receives nothing.
//   - The copier always sends all offsets, and the coordinator drops the unchanged ones. A cache in
//     the copier would be wrong after a recovery, or beside a second copier.
//   - A new queue and a lower start offset are copied immediately, because a worker that finds no
//     queue creates one at the end of the log. A copied queue delivers nothing while its topic
//     follows, because each copy is a reset, which would discard a worker's results.
//   - The option --existing adopts a promoted topic only if the source was promoted later, or the
//     topic has gone back. Without state, the copier cannot tell a restart from a new request.
package copier
