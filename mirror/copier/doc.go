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
package copier
