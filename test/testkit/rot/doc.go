// Package rot wraps a store to simulate bit rot in tests. Reading a corrupt value returns a
// checksum error that names the Raft group and a file, and also reports the error through
// store.CorruptionNotifier. Overwriting or deleting a value clears its corruption.
package rot
