// Package mirror copies topics and committed offsets from a Kafka-compatible cluster (the source),
// so that every record keeps its offset. It implements `mrctl mirror`; see docs/mirror.md.
//
// [Run] is the copier. It is a client of both clusters, so the nodes store no foreign credentials.
// It has no state of its own: a partition's end offset is its checkpoint, and every append is
// conditional on that offset. A copier can therefore be killed at any time, and several can run at
// once.
//
// The copier has these goroutines:
//
//   - One per partition converts and appends records (partition.go).
//   - One per source broker fetches for all the partitions that it leads (fetcher.go).
//   - One discovers topics, and copies committed offsets and log start offsets (run.go).
//   - One reports lag and errors to the metadata leader (report.go).
//
// [Promote] and [Check] read both clusters with an inspector (inspect.go), and pass the facts to
// package safety, as the copier does with its own. [Resync] and [Skip] repair a copy.
//
// Package convert holds the logic that decides what is stored, and package source connects to the
// source.
//
// This package and those below it are not a public API, and can change in any release.
package mirror
