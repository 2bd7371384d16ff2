//go:build !linux

package hostcheck

import (
	"errors"
	"io/fs"
	"os"
)

// checkWritePermission returns nil, because permissions are checked only on Linux.
func checkWritePermission(string, bool) error { return nil }

// MayBeLocked reports whether the named file exists, because locks are checked only on Linux.
func MayBeLocked(name string) (bool, error) {
	_, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
