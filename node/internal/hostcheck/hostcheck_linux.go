package hostcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// checkWritePermission returns an error if the process may not write to an existing file, or create
// files in an existing directory.
func checkWritePermission(name string, isDir bool) error {
	mode := uint32(unix.W_OK)
	if isDir {
		mode |= unix.X_OK
		// /proc and /sys need a special case: access(2) reports that root may write there, but
		// creating a file fails.
		var stat unix.Statfs_t
		if unix.Statfs(name, &stat) == nil && (stat.Type == unix.PROC_SUPER_MAGIC || stat.Type == unix.SYSFS_MAGIC) {
			return fmt.Errorf("cannot write to %s: the file system does not store files", filepath.Clean(name))
		}
	}

	if err := unix.Access(name, mode); err != nil {
		return fmt.Errorf("cannot write to %s as user ID %d: %w", filepath.Clean(name), os.Getuid(), err)
	}
	return nil
}

// MayBeLocked reports whether another process holds a POSIX lock on the named file. The calling
// process must not hold one, because closing the file would release that lock.
func MayBeLocked(name string) (bool, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err = errors.Join(unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock), f.Close())
	return err == nil && lock.Type != unix.F_UNLCK, err
}
