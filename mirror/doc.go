// Package mirror holds the operator's commands of `mrctl mirror`, which copies topics and committed
// offsets from a Kafka-compatible cluster (the source), so that every record keeps its offset. See
// docs/mirror.md.
//
//   - [Check] reports what would block a migration, and [CopyACLs] copies the source's ACLs.
//   - [Promote] and [ForcePromote] make mirrored topics writable.
//   - [Back] copies the records and offsets of promoted topics back to the source.
//   - [Resync] and [Skip] repair a copy.
//
// Promote and Check read both clusters with an inspector (inspect.go), and pass the facts to package
// safety, as the copier does with its own.
//
// # Promotion and repair
//
// After a promotion, retention is on hold within a time and a size. A check of committed offsets
// would miss consumers that store theirs elsewhere, and an unlimited hold could fill the disks.
//
// Resync replaces a topic instead of truncating it. Partitions then need no command that removes
// committed records, and the old topic can be undeleted.
//
// # Packages
//
// The commands and the copier do not import each other. They run in different processes, and share
// only the state in the two clusters. Each of the other packages imports only those after it:
//
//   - Package copier copies continuously, for `mrctl mirror run`.
//   - Package clusters reads and compares both clusters, for the copier and for the commands.
//   - Package source is the client of the source.
//   - Package convert holds the logic that decides what is stored.
//
// The tests of whole migrations are in this package, because they need a copier and the commands.
//
// This package and those below it are not a public API, and can change in any release.
package mirror
