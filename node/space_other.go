//go:build !linux

package node

import (
	"errors"
	"fmt"
	"os"
)

// freeSpace returns errors.ErrUnsupported, because free space is monitored only on Linux. On other
// systems a node accepts appends until its store fails.
func freeSpace(string) (free, total uint64, err error) {
	return 0, 0, fmt.Errorf("cannot measure free disk space on this operating system: %w", errors.ErrUnsupported)
}

func preallocateFile(*os.File, int64) error { return errors.ErrUnsupported }

func isSparse(os.FileInfo) bool { return false }
