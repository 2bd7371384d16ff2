package diskmonitor

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

const (
	// PollInterval is the time between two calls of Monitor.Poll.
	PollInterval = 100 * time.Millisecond
	// ReserveFileName is the name of the reserve file in the data directory.
	ReserveFileName = "reserve"
)

// reserveFileBytesMax is the size of the reserve file, a placeholder that is deleted when the disk
// is nearly full. The freed space lets the store truncate and delete data. Above all, it lets the
// store flush its memtable when a node restarts on a full disk.
const (
	reserveFileBytesMax = 128 << 20
	// reserveFileChunkBytes applies if the file system has no fallocate. The node then writes
	// its reserve file in chunks of this size, one chunk per disk space poll.
	reserveFileChunkBytes = 4 << 20
	// reserveFileRetryPollCount is how many disk space polls the node waits before it retries a
	// failed creation of the reserve file.
	reserveFileRetryPollCount = 600
)

// reserveFileBytes returns the size of the reserve file on a disk of the given size.
func reserveFileBytes(totalBytes uint64) uint64 { return min(reserveFileBytesMax, totalBytes/16) }

// Monitor polls the free disk space and publishes it to the actors. It also manages the reserve
// file, which holds disk space for emergencies. The monitor deletes that file when the disk is
// nearly full, and recreates it when there is enough space again.
type Monitor struct {
	mu               sync.Mutex // serializes the polls
	dir              string
	queryFreeSpace   func(dir string) (free, total uint64, err error)
	preallocate      func(f *os.File, bytes int64) error // preallocates a file; replaced in tests
	sharedDiskStatus *actors.Space
	log              *slog.Logger
	skipsReserveFile bool // create no reserve file
	lastLoggedErr    string
	// fallocateUnsupported is true if the file system has no fallocate. The reserve file is then
	// written in chunks.
	//
	// pollsUntilReserveFileRetry counts down the polls until a failed creation of the reserve file
	// is retried.
	fallocateUnsupported       bool
	pollsUntilReserveFileRetry int
}

// New returns a Monitor for the disk that holds dir, which publishes to space. dir is empty for a node
// with an in-memory store. query is FreeSpace, or a replacement.
func New(
	dir string, query func(string) (free, total uint64, err error), space *actors.Space, log *slog.Logger,
	skipsReserveFile bool,
) *Monitor {
	return &Monitor{
		dir: dir, queryFreeSpace: query, preallocate: preallocateFile, sharedDiskStatus: space, log: log,
		skipsReserveFile: skipsReserveFile,
	}
}

// Poll checks the disk once, and logs an error unless it repeats the previous one.
func (w *Monitor) Poll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.updateSpaceLevel(); err != nil && err.Error() != w.lastLoggedErr {
		w.lastLoggedErr = err.Error()
		w.log.Warn("disk space monitoring failed for the data directory", "err", err)
	}
}

func (w *Monitor) updateSpaceLevel() error {
	free, total, err := w.queryFreeSpace(w.dir)
	if err != nil {
		return err
	}

	thresholds := diskspace.ThresholdsFor(total)
	was := w.sharedDiskStatus.Level()
	level := w.sharedDiskStatus.Update(free, total)
	if level != was {
		w.log.Warn("free disk space crossed a threshold", "space", level, "was", was, "free_bytes", free,
			"bytes", total, "low_mark", thresholds.Low, "short_mark", thresholds.Critical)
	}

	switch {
	case w.dir == "": // a node with an in-memory store has no place for a reserve file
	case level == actors.DiskSpaceCritical:
		err = os.Remove(w.reserveFilePath())
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		w.log.Warn(
			"disk is nearly full: freeing space by deleting the reserve file, "+
				"a placeholder kept for this emergency", "bytes", reserveFileBytes(total))
	case w.skipsReserveFile:
	case w.pollsUntilReserveFileRetry > 0:
		w.pollsUntilReserveFileRetry--
	case level == actors.DiskSpaceEnough && free >= thresholds.Resume+reserveFileBytes(total):
		if err = w.createReserveFile(int64(reserveFileBytes(total))); err != nil {
			w.pollsUntilReserveFileRetry = reserveFileRetryPollCount
			if left := os.Remove(w.reserveFilePath()); !errors.Is(left, fs.ErrNotExist) {
				err = errors.Join(err, left)
			}
			return fmt.Errorf("cannot create the reserve file, which sets aside disk space for emergencies: %w", err)
		}
	}

	return err
}

func (w *Monitor) reserveFilePath() string { return filepath.Join(w.dir, ReserveFileName) }

// createReserveFile creates the reserve file, or completes a partial one left by a crash.
func (w *Monitor) createReserveFile(bytes int64) error {
	if info, err := os.Stat(w.reserveFilePath()); err == nil && info.Size() >= bytes &&
		(w.fallocateUnsupported || !isSparse(info)) {
		return nil
	}

	f, err := os.OpenFile(w.reserveFilePath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	if !w.fallocateUnsupported {
		if err = w.preallocate(f, bytes); err == nil {
			err = checkBlocksAllocated(f)
		}
		w.fallocateUnsupported = errors.Is(err, errors.ErrUnsupported)
	}

	if w.fallocateUnsupported {
		err = extendReserveFile(f, bytes)
	}
	return errors.Join(err, f.Close())
}

// checkBlocksAllocated verifies that fallocate has reserved disk blocks for f, because ZFS reports
// success but creates a sparse file. If f is sparse, checkBlocksAllocated truncates it and returns
// errors.ErrUnsupported.
func checkBlocksAllocated(f *os.File) error {
	info, err := f.Stat()
	if err != nil || !isSparse(info) {
		return err
	}
	return cmp.Or(f.Truncate(0), errors.ErrUnsupported)
}

// extendReserveFile appends one chunk to the reserve file (a placeholder for emergency disk space).
// bytes is the file's final size. Writing chunks is the fallback for file systems that cannot
// preallocate: ext2, ZFS, and NFS before version 4.2. The data is random, so that a compressing
// file system cannot shrink it.
func extendReserveFile(f *os.File, bytes int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}

	piece := make([]byte, min(reserveFileChunkBytes, bytes-info.Size()))
	if _, err := rand.Read(piece); err != nil {
		return err
	}
	if _, err := f.Write(piece); err != nil {
		return err
	}
	return f.Sync()
}
