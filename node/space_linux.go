package node

import (
	"cmp"
	"fmt"
	"os"
	"syscall"
)

// freeSpace returns the available and total bytes of the file system that holds dir.
func freeSpace(dir string) (free, total uint64, err error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	free, total = spaceOf(&st)
	return free, total, nil
}

// spaceOf converts block counts to bytes. Their unit is the fragment size: Bsize is the preferred
// size of a transfer, which is 256 times larger on virtiofs.
func spaceOf(st *syscall.Statfs_t) (free, total uint64) {
	unit := uint64(cmp.Or(st.Frsize, st.Bsize))
	return st.Bavail * unit, st.Blocks * unit
}

// isSparse reports whether most of a file has no blocks on the disk.
func isSparse(info os.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Blocks*512 < info.Size()/2
}

// allocate extends a file to the given size and reserves its disk blocks.
func allocate(f *os.File, bytes int64) error { return syscall.Fallocate(int(f.Fd()), 0, 0, bytes) }
