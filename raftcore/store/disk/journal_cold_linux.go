package disk

import (
	"errors"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// WriteUncached implements journal.UncachedWriter. It writes the inner pages of the uncached parts with
// direct I/O. The first and the last page go through the page cache, because they are shared with
// adjacent data. Each is written in one piece, so that the kernel need not read it in a reused file.
// The caller must still call Sync, to flush the disk's cache and persist the file size.
func (f *segmentFile) WriteUncached(cached, uncached [][]byte, at int64) error {
	from := at + totalLength(cached)
	directFrom := (from + osPageBytes - 1) / osPageBytes * osPageBytes
	directTo := (from + totalLength(uncached) - 1) / osPageBytes * osPageBytes
	parts := slices.Concat(cached, uncached)
	if directTo <= directFrom {
		return f.WriteParts(parts, at)
	}

	direct, ok := f.openForDirectIO()
	if !ok {
		return f.WriteParts(parts, at)
	}

	head, parts := splitParts(parts, directFrom-at)
	inner, tail := splitParts(parts, directTo-directFrom)
	f.fs.counters.WrittenBytes.Add(uint64(directTo - directFrom))

	err := f.WriteParts(head, at)
	if err == nil {
		err = f.writeWithDirectIO(direct, inner, directFrom)
	}
	if err == nil {
		err = f.WriteParts(tail, directTo)
	}
	return errors.Join(err, direct.Close())
}

// splitParts divides parts after n bytes, which must be fewer than all. It modifies parts.
func splitParts(parts [][]byte, n int64) (head, rest [][]byte) {
	i := 0
	for ; n >= int64(len(parts[i])); i++ {
		n -= int64(len(parts[i]))
	}

	head = append(parts[:i:i], parts[i][:n])
	parts[i] = parts[i][n:]
	return head, parts[i:]
}

// openForDirectIO opens the file again with O_DIRECT. It does so only on ext4 and XFS, which keep
// direct and buffered I/O coherent. On other file systems, or if the open fails, it returns false
// and the caller uses buffered writes.
func (f *segmentFile) openForDirectIO() (*os.File, bool) {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC ||
		int64(fs.Bsize) > osPageBytes {
		return nil, false
	}
	direct, err := os.OpenFile(f.path, os.O_WRONLY|unix.O_DIRECT, 0)
	return direct, err == nil
}

var osPageBytes = int64(os.Getpagesize())

// writeWithDirectIO writes whole pages.
func (f *segmentFile) writeWithDirectIO(direct *os.File, parts [][]byte, at int64) error {
	stage, err := f.fs.directIOBuffer()
	for end := at + totalLength(parts); at < end && err == nil; at += directIOBufferBytes {
		n := min(end-at, directIOBufferBytes)
		parts = fillFromParts(stage[:n], parts)
		_, err = direct.WriteAt(stage[:n], at)
	}
	return err
}

// fillFromParts fills b with bytes from the front of parts, and returns the bytes that remain.
func fillFromParts(b []byte, parts [][]byte) [][]byte {
	for len(b) > 0 {
		n := copy(b, parts[0])
		b = b[n:]
		parts[0] = parts[0][n:]
		if len(parts[0]) == 0 {
			parts = parts[1:]
		}
	}
	return parts
}

const directIOBufferBytes = 8 << 20

// directIOBuffer returns a page-aligned buffer for direct I/O. It is unmapped when f is garbage
// collected.
func (f *segmentFS) directIOBuffer() ([]byte, error) {
	if f.directIOBuf != nil {
		return f.directIOBuf, nil
	}

	b, err := unix.Mmap(-1, 0, directIOBufferBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}

	// Best effort: with huge pages the disk gets a few large transfers instead of one per page.
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE)
	f.directIOBuf = b

	// The Munmap error can be ignored: Munmap fails only for memory that is not mapped.
	runtime.AddCleanup(f, func(b []byte) { _ = unix.Munmap(b) }, b)
	return b, nil
}
