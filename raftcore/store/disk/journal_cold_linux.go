package disk

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// WriteUncached implements journal.UncachedWriter. It writes the whole pages of the uncached parts
// with direct I/O. Partial pages go through the page cache, because they are shared with adjacent
// data. The caller must still call Sync, to flush the disk's cache and persist the file size.
func (f *segmentFile) WriteUncached(cached, uncached [][]byte, at int64) error {
	from := at + totalLength(cached)
	if err := f.WriteParts(cached, at); err != nil {
		return err
	}

	direct, ok := f.openForDirectIO()
	if !ok {
		return f.WriteParts(uncached, from)
	}

	f.fs.counters.WrittenBytes.Add(uint64(totalLength(uncached)))
	return errors.Join(f.writeWithDirectIO(direct, uncached, from), direct.Close())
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

func (f *segmentFile) writeWithDirectIO(direct *os.File, parts [][]byte, at int64) error {
	stage, err := f.fs.directIOBuffer()
	for end := at + totalLength(parts); at < end && err == nil; {
		n, whole := nextWriteSize(at, end)
		parts = fillFromParts(stage[:n], parts)
		if whole {
			_, err = direct.WriteAt(stage[:n], at)
		} else {
			_, err = f.WriteAt(stage[:n], at)
		}
		at += n
	}
	return err
}

// nextWriteSize returns the length of the next write in the file range [at, end). wholePages is
// true if that write covers whole pages, and false if it covers part of one page.
func nextWriteSize(at, end int64) (bytes int64, wholePages bool) {
	if at%osPageBytes != 0 || end-at < osPageBytes {
		return min(osPageBytes-at%osPageBytes, end-at), false
	}
	return min(end-end%osPageBytes-at, directIOBufferBytes), true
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
