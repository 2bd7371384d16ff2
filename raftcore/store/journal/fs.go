package journal

import "io"

// FS is the directory of a journal. Names are durable after SyncDir.
type FS interface {
	// Open opens a file to read and write, and creates it if it is missing.
	Open(name string) (File, error)
	// List returns the files and their lengths.
	List() (map[string]int64, error)
	Remove(name string) error
	SyncDir() error
}

// File is one segment on the disk.
type File interface {
	// ReadAt returns io.EOF with the bytes that there are, as io.ReaderAt says.
	io.ReaderAt
	// WriteParts writes the parts one after the other, from an offset on. It may change the slice, not the bytes.
	WriteParts(parts [][]byte, at int64) error
	// Sync makes all that was written durable.
	Sync() error
	Close() error
}

// CacheDropper is a File whose reads go through the system's page cache.
type CacheDropper interface {
	// DropCache makes later reads come from the disk. After a failed fsync, Linux keeps the unwritten
	// pages and marks them clean, so a later Sync succeeds although the disk does not have them.
	DropCache() error
}
