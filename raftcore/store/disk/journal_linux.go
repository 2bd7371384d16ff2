package disk

import (
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// pwritevBuffersMax is the kernel's limit on the number of buffers in one pwritev call
// (UIO_MAXIOV).
const pwritevBuffersMax = 1024

// writeParts writes parts with pwritev, which avoids copying them into one buffer first.
func writeParts(f vfs.File, parts [][]byte, at int64) error {
	if f.Fd() == vfs.InvalidFd { // an in-memory file
		return writePartsOneByOne(f, parts, at)
	}

	for len(parts) > 0 {
		n, err := unix.Pwritev(int(f.Fd()), parts[:min(len(parts), pwritevBuffersMax)], at)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}

		at += int64(n)
		for len(parts) > 0 && n >= len(parts[0]) {
			n -= len(parts[0])
			parts = parts[1:]
		}

		if n > 0 {
			parts[0] = parts[0][n:]
		}
	}

	return nil
}

// FlushRange implements journal.RangeFlusher. It makes an fsync where sync_file_range is missing, is
// refused by a seccomp filter, or does nothing, as on ZFS.
func (f *segmentFile) FlushRange(offset, length int64) error {
	var fs unix.Statfs_t
	if f.Fd() == vfs.InvalidFd || unix.Fstatfs(int(f.Fd()), &fs) != nil || uint32(fs.Type) == zfsMagic {
		return f.Sync()
	}

	err := unix.SyncFileRange(int(f.Fd()), offset, length, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	switch err {
	case unix.ENOSYS, unix.EPERM, unix.EINVAL, unix.EOPNOTSUPP, unix.EINTR:
		return f.Sync()
	}
	return os.NewSyscallError("sync_file_range", err)
}

// DropCache implements journal.CacheDropper.
func (f *segmentFile) DropCache() error {
	if f.Fd() == vfs.InvalidFd { // an in-memory file
		return nil
	}
	return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}

// hasOtherLinks reports whether a segment's file has more than one hard link. A file that cannot be
// examined, such as one in memory, counts as having none.
func (f *segmentFS) hasOtherLinks(segment uint32) bool {
	var stat unix.Stat_t
	err := unix.Stat(f.PathJoin(f.dir, journal.SegmentFileName(segment)), &stat)

	return err == nil && stat.Nlink > 1
}

// These file system types are missing from package unix.
const (
	zfsMagic      = 0x2fc12fc1
	bcachefsMagic = 0xca451a4e
)

// isCopyOnWrite reports whether a file system allocates new blocks for every write.
func isCopyOnWrite(fs *unix.Statfs_t) bool {
	return slices.Contains([]uint32{unix.BTRFS_SUPER_MAGIC, zfsMagic, bcachefsMagic}, uint32(fs.Type))
}

// isWorthOverwriting reports whether path is a regular file with one hard link, on a file system that
// overwrites in place. A symbolic link would send new records to another disk. If the file cannot be
// examined, the result is false.
func isWorthOverwriting(path string) bool {
	var stat unix.Stat_t
	var fs unix.Statfs_t
	return unix.Lstat(path, &stat) == nil && stat.Mode&unix.S_IFMT == unix.S_IFREG && stat.Nlink == 1 &&
		unix.Statfs(path, &fs) == nil && !isCopyOnWrite(&fs)
}
