// Package forgetful is a FUSE file system that simulates power cuts, which only fsynced data
// survives. It stores each file twice: "live" as programs see it, and "kept" as it would be after a
// power cut.
//
//	write ---> live       fsync: live ---> kept       Cut: kept ---> live
//
// Creating, renaming and deleting files is durable immediately, as if the journal had just been
// written. A file keeps its contents as of its last fsync and nothing later, whereas real disks may
// keep some of the rest. Like Linux by default, it also writes back data that has been dirty for 30
// s.
//
// It can simulate worse failures: see Fault, and Tear, after which only some unsynced sectors
// survive.
//
// It requires root and /dev/fuse. It must run in its own process that starts no others, because a
// process that uses the file system it serves can deadlock.
package forgetful
