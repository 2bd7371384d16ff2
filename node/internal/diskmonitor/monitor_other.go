//go:build !linux

package diskmonitor

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FreeSpace returns the available and total bytes of the file system that holds dir.
func FreeSpace(dir string) (free, total uint64, err error) {
	usage, err := vfs.Default.GetDiskUsage(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("measure the free disk space of %s: %w", dir, err)
	}
	return usage.AvailBytes, usage.TotalBytes, nil
}

// preallocateFile returns errors.ErrUnsupported, so the node writes its reserve file in chunks.
func preallocateFile(*os.File, int64) error { return errors.ErrUnsupported }

func isSparse(os.FileInfo) bool { return false }
