// Package sealer moves old values from the journal and the index into sealed files, sorted by key. It
// never changes what a view of the store returns.
//
// The work is divided into rounds, each of which copies from one kind of source:
//
//   - the log entries of one journal segment (entries.go)
//   - the entries that an earlier release has left in the index (entries.go)
//   - the index rows of the logs that have enough of them (rows.go)
//   - sealed files that have short runs, are small, or are mostly deleted (merge.go)
//
// A round takes these steps for each file that it writes (output.go, publish.go):
//
//  1. It writes and fsyncs the file and its directory.
//  2. It reads the file back, and compares it with the source. It reads from the page cache if other
//     replicas could repair a bad disk write, and otherwise from the disk.
//  3. It publishes the runs: one batch adds their keys to the index, and removes the keys of their
//     sources. It leaves out a run whose keys have changed since the round read them.
//
// Publishing bypasses the journal. A crash can therefore undo it, and Start then removes the file. The
// store must flush its index before it deletes a source.
//
// The Sealer keeps these records in the index:
//
//	prefix N        progress, and the next file number
//	prefix F file   a file's size, live bytes and merge level
//
// The package starts no goroutine and reads no clock. A round holds no view and no lock between its
// steps, so commits and garbage collection go on meanwhile.
package sealer
