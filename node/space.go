package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/actors"
)

// Free space thresholds for the data disk. thresholdsFor scales them down for small disks.
//
// Below diskLowBytesMax, client appends are rejected. The remaining space must cover the appends
// that were already admitted (router.ServicesConfig.AdmittedBytesMax) and the store's own writes:
// memtable flushes, and compaction output before the input is deleted.
//
// Below diskShortBytesMax, entries replicated by leaders are rejected too.
//
// diskReserveBytesMax is the size of the reserve file. Deleting it frees space for truncations,
// deletions and, above all, for the memtable flush when a node restarts on a full disk.
const (
	diskLowBytesMax     = 512 << 20
	diskShortBytesMax   = 128 << 20
	diskReserveBytesMax = 128 << 20
	diskLowDivisor      = 4 // the low threshold is at most a quarter of the disk
	spaceInterval       = 100 * time.Millisecond
	reserveFile         = "reserve"
	reservePieceBytes   = 4 << 20 // written per poll if the file system has no fallocate
	reserveRetryPolls   = 600     // polls to skip after a failure to create the reserve
)

// diskThresholds holds the free space thresholds and the reserve size of one disk, in bytes.
type diskThresholds struct{ low, short, reserve uint64 }

func thresholdsFor(total uint64) diskThresholds {
	return diskThresholds{
		low: min(diskLowBytesMax, total/diskLowDivisor), short: min(diskShortBytesMax, total/(4*diskLowDivisor)),
		reserve: min(diskReserveBytesMax, total/(4*diskLowDivisor)),
	}
}

// nextLevel returns the space level for the given free bytes. Leaving a level takes more free space
// than entering it, so that the level does not flap around a threshold.
func (m diskThresholds) nextLevel(level actors.SpaceLevel, free uint64) actors.SpaceLevel {
	switch {
	case free < m.short, level == actors.SpaceShort && free < 2*m.short:
		return actors.SpaceShort
	case free < m.low, level != actors.SpaceEnough && free < m.recoveredBytes():
		return actors.SpaceLow
	default:
		return actors.SpaceEnough
	}
}

// recoveredBytes returns the free space at which the level returns to SpaceEnough.
func (m diskThresholds) recoveredBytes() uint64 { return m.low + m.low/4 }

// diskMonitor keeps an actors.Space up to date and manages the reserve file. It deletes the file
// when the disk is nearly full, and recreates it when there is enough space again.
type diskMonitor struct {
	dir     string
	free    func(dir string) (free, total uint64, err error)
	alloc   func(f *os.File, bytes int64) error // allocate, except in tests
	space   *actors.Space
	log     *slog.Logger
	lastErr string // the last error that was logged
	// allocUnsupported is true if the file system has no fallocate, so the reserve is written in
	// pieces. pollsUntilRetry delays the next attempt after a failure to create the reserve.
	allocUnsupported bool
	pollsUntilRetry  int
}

// poll checks the disk once, and logs an error unless it repeats the previous one.
func (w *diskMonitor) poll() {
	if err := w.update(); err != nil && err.Error() != w.lastErr {
		w.lastErr = err.Error()
		w.log.Warn("disk space monitoring failed for the data directory", "err", err)
	}
}

func (w *diskMonitor) update() error {
	free, total, err := w.free(w.dir)
	if err != nil {
		return err
	}
	thresholds, was := thresholdsFor(total), w.space.Level()
	level := thresholds.nextLevel(was, free)
	w.space.SetBytes(free, total)
	w.space.Set(level)
	if level != was {
		w.log.Warn("free disk space crossed a threshold", "level", level, "was", was, "free_bytes", free, "bytes", total, "low_mark", thresholds.low, "short_mark", thresholds.short)
	}
	switch {
	case level == actors.SpaceShort:
		err = os.Remove(w.reservePath())
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		w.log.Warn("disk is nearly full: freeing space by deleting the reserve file, a placeholder kept for this emergency", "bytes", thresholds.reserve)
	case w.pollsUntilRetry > 0:
		w.pollsUntilRetry--
	case level == actors.SpaceEnough && free >= thresholds.recoveredBytes()+thresholds.reserve:
		if err = w.makeReserve(int64(thresholds.reserve)); err != nil {
			w.pollsUntilRetry = reserveRetryPolls
			if left := os.Remove(w.reservePath()); !errors.Is(left, fs.ErrNotExist) {
				err = errors.Join(err, left)
			}
			return fmt.Errorf("cannot create the reserve file, which sets aside disk space for emergencies: %w", err)
		}
	}
	return err
}

func (w *diskMonitor) reservePath() string { return filepath.Join(w.dir, reserveFile) }

// makeReserve creates the reserve file, or completes a partial one left by a crash.
func (w *diskMonitor) makeReserve(bytes int64) error {
	if info, err := os.Stat(w.reservePath()); err == nil && info.Size() >= bytes && (w.allocUnsupported || !isSparse(info)) {
		return nil
	}
	f, err := os.OpenFile(w.reservePath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	if !w.allocUnsupported {
		if err = w.alloc(f, bytes); err == nil {
			err = checkAllocated(f)
		}
		w.allocUnsupported = errors.Is(err, errors.ErrUnsupported)
	}
	if w.allocUnsupported {
		err = extendReserve(f, bytes)
	}
	return errors.Join(err, f.Close())
}

// checkAllocated empties a file and returns errors.ErrUnsupported if its allocation reserved
// nothing. ZFS reports success for fallocate, and makes a sparse file.
func checkAllocated(f *os.File) error {
	info, err := f.Stat()
	if err != nil || !isSparse(info) {
		return err
	}
	return cmp.Or(f.Truncate(0), errors.ErrUnsupported)
}

// extendReserve appends the next piece to a file whose target size is bytes. It is the fallback for
// ext2, ZFS and NFS before 4.2, which cannot preallocate. The data is random, so that it takes up
// space on a compressing file system too.
func extendReserve(f *os.File, bytes int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	piece := make([]byte, min(reservePieceBytes, bytes-info.Size()))
	if _, err := rand.Read(piece); err != nil {
		return err
	}
	if _, err := f.Write(piece); err != nil {
		return err
	}
	return f.Sync()
}

// run polls the disk until ctx is done.
func (w *diskMonitor) run(ctx context.Context) {
	t := time.NewTicker(spaceInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			w.poll()
		}
	}
}
