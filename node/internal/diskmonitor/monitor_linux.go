package diskmonitor

import (
	"cmp"
	"fmt"
	"os"
	"syscall"
)

// FreeSpace returns the available and total bytes of the file system that holds dir.
func FreeSpace(dir string) (free, total uint64, err error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	free, total = statfsBytes(&st)
	return free, total, nil
}

// statfsBytes returns the available and total bytes in st. Block counts are in units of Frsize.
// Bsize is only the preferred transfer size, which is 256 times larger on virtiofs.
func statfsBytes(st *syscall.Statfs_t) (free, total uint64) {
	unit := uint64(cmp.Or(st.Frsize, st.Bsize))
	return st.Bavail * unit, st.Blocks * unit
}

// isSparse reports whether most of a file has no blocks on the disk.
func isSparse(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Blocks*512 < info.Size()/2
}

// preallocateFile extends a file to the given size and reserves its disk blocks.
func preallocateFile(f *os.File, bytes int64) error {
	return syscall.Fallocate(int(f.Fd()), 0, 0, bytes)
}
