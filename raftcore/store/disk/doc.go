// Package disk opens a store on real files: package engine, with Pebble as its index. It is the only part
// of the store that reads clocks and starts goroutines. An open store runs six besides Pebble's own.
//
// # Failures
//
// Pebble's Commit returns nil after a failed fsync and panics after a failed write. This package
// turns both into an error from KV.Commit and one call of OnFatal. After that no commit succeeds,
// and Pebble is not called again, not even to close it (pebble_fail.go). OnFatal may return,
// because a node can run as a library, and only the command-line programs exit the process. The
// Fatalf method that Pebble calls blocks forever instead of returning.
//
// Corruption that Pebble would mistake for the end of its write-ahead log (WAL) is detected before
// Pebble is opened, and so are incomplete and mixed copies (package dircheck). If a
// store cannot be trusted as a whole, opening it fails and the node must be replaced.
//
// # Compatibility
//
// A store of an early release uses only Pebble and its WAL. Open adds the journal. Values that are
// already in Pebble stay there until they are deleted or sealed.
//
// A Pebble directory written by another program is rejected, unmodified, because its comparer has a
// different name.
package disk
