// Package sealing measures sealed files on one node, whose Raft entries each hold one small batch.
//
// The cases on a cloud volume compare a phase in which sealing is paused with one in which it runs, and
// then count the disk reads of an uncached replay, beside Apache Kafka's. The case "large-store"
// uses the machine's own disk, and compares a store with one of ten times its size.
package sealing
