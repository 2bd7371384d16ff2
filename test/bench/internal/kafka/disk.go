package kafka

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// A benchmark case fails if it uses more than caseDiskBytesMax of disk, or leaves less than
	// freeDiskBytesMin free. Each of the three clusters may also still hold unfreedDiskBytesMax from
	// earlier cases, so a run uses at most 32 GB.
	caseDiskBytesMax    = 26e9
	freeDiskBytesMin    = 2e9
	unfreedDiskBytesMax = 2e9
	// unfreedVolumeBytesMax replaces unfreedDiskBytesMax on the small cloud volumes.
	unfreedVolumeBytesMax = 1e9

	diskPollInterval = 500 * time.Millisecond
	statBlockBytes   = 512
)

// withDiskLimit calls f. It cancels f's context if the servers use too much disk space or leave too
// little free (see watchDisk).
func withDiskLimit(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)

	wg.Go(func() { cancel(watchDisk(ctx)) })
	err := f(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", cause, err)
	}
	return err
}

// watchDisk returns when a disk limit is exceeded or ctx is done.
func watchDisk(ctx context.Context) error {
	for mostFree := 0.0; ; {
		var stat syscall.Statfs_t
		if err := syscall.Statfs(os.TempDir(), &stat); err != nil {
			return fmt.Errorf("reading the free space of %s: %w", os.TempDir(), err)
		}

		free := float64(stat.Bavail) * float64(stat.Bsize)
		mostFree = max(mostFree, free)
		if mostFree-free > caseDiskBytesMax || free < freeDiskBytesMin {
			return fmt.Errorf("the case took %.0f GB in %s and left %.0f GB free; lower -scale or -rounds",
				(mostFree-free)/1e9, os.TempDir(), free/1e9)
		}
		if err := harness.Sleep(ctx, diskPollInterval); err != nil {
			return err
		}
	}
}

func (c *cluster) waitUntilSpaceIsFreed(ctx context.Context) error {
	for {
		var allocated int64
		err := c.forEachDataFile(func(path string) error {
			var stat syscall.Stat_t
			err := syscall.Stat(path, &stat)
			allocated += stat.Blocks * statBlockBytes
			return err
		})
		if err != nil || allocated <= unfreedVolumeBytesMax || !c.hasVolumes && allocated <= unfreedDiskBytesMax {
			return err
		}
		if err := harness.Sleep(ctx, diskPollInterval); err != nil {
			return fmt.Errorf("deleted topics still take %d MB: %w", allocated/1e6, err)
		}
	}
}

// forEachDataFile calls f for the regular files in the servers' data directories. It skips files
// that a server deletes in the meantime.
func (c *cluster) forEachDataFile(f func(path string) error) (err error) {
	for _, dir := range c.DataDirs {
		err = errors.Join(err, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				err = f(path)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		}))
	}
	return err
}
