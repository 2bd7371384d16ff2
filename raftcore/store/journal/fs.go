package journal

import "io"

// FS is the directory that holds a journal. Creating or removing a file is durable after SyncDir.
type FS interface {
	// Open opens a file for reading and writing, and creates it if it is missing.
	Open(name string) (File, error)
	// List returns the size of each file, by name.
	List() (map[string]int64, error)
	Remove(name string) error
	SyncDir() error
}

// ReadOnlyOpener is an FS that can open a file without creating it.
type ReadOnlyOpener interface {
	// OpenForReading returns fs.ErrNotExist if the file is missing.
	OpenForReading(name string) (File, error)
}

// ReusingFS is an FS in which a new segment can overwrite the file of a deleted one.
type ReusingFS interface {
	FS
	// CanReuse reports whether overwriting a file is useful, and changes no other hard link.
	CanReuse(name string) bool
	// Rename is durable after SyncDir. It returns fs.ErrNotExist if the file is missing.
	Rename(from, to string) error
	Truncate(name string, size int64) error
}

// File is an open segment file.
type File interface {
	// At the end of the file, ReadAt returns the available bytes and io.EOF.
	io.ReaderAt
	// WriteParts writes the buffers in parts consecutively, starting at the given file offset. It
	// may reslice the elements of parts, but does not change their bytes.
	WriteParts(parts [][]byte, at int64) error
	// Sync makes all earlier writes durable.
	Sync() error
	Close() error
}

// Prefetcher is a File that can read data into the operating system's page cache.
type Prefetcher interface {
	// Prefetch starts to read length bytes at offset, and does not wait for them.
	Prefetch(offset, length int64) error
}

// RangeFlusher is a File that can send written data to the disk for less than an fsync costs.
type RangeFlusher interface {
	// FlushRange waits until the disk has received a range. It need not make the range durable.
	FlushRange(offset, length int64) error
}

// CacheDropper is a File that can evict its data from the operating system's page cache.
type CacheDropper interface {
	// DropCache evicts the file from the page cache, so that later reads come from the disk. This
	// matters after a failed fsync: Linux keeps the unwritten pages and marks them clean, so they
	// stay readable and a later Sync succeeds, although the disk does not have them.
	DropCache() error
}
