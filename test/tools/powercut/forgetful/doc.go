// Package forgetful is a FUSE file system that simulates power cuts. Only fsynced data survives a
// cut. Each file is stored twice: the live copy is what programs see, and the durable copy is what
// remains after a power cut.
//
//	write ---> live        fsync: live ---> durable        CutPower: durable ---> live
//
// Creating, renaming and deleting files is durable immediately, as if the file system's journal
// were always up to date. After a cut, a file has exactly the contents of its last fsync, whereas a
// real disk may also keep some later writes. Like Linux by default, the disk also writes back data
// that has been dirty for 30 s.
//
// Fault and CutPowerWithTornWrites simulate worse failures.
//
// The package requires root and /dev/fuse. It must run in its own process, and that process must
// not start child processes. A process that uses the file system that it serves can deadlock.
package forgetful
