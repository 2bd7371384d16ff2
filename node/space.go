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

// Marks of free space, for the disk of the data directory; smaller disks have smaller ones (marksOf).
//
// diskLowBytesMax is where appends of clients are refused. Above it there must be room for what was admitted before
// (router.ServicesConfig.AdmittedBytesMax), and below it for what the store writes by itself: its memtables, and what
// a compaction writes before it deletes. diskShortBytesMax is where appends of leaders are not taken either.
// diskReserveBytesMax is the size of the reserve file: what it frees is for truncations, deletions and, above all,
// for a start after the disk has run full, which writes out the memtables.
const (
	diskLowBytesMax     = 512 << 20
	diskShortBytesMax   = 128 << 20
	diskReserveBytesMax = 128 << 20
	diskLowShare        = 4 // of a small disk: a quarter is the low mark, and so on
	spaceInterval       = 100 * time.Millisecond
	reserveFile         = "reserve"
	reservePieceBytes   = 4 << 20 // written between two looks, where the system can't allocate a file
	reserveRetryLooks   = 600     // after a reserve could not be made
)

// diskMarks are the marks of one disk.
type diskMarks struct{ low, short, reserve uint64 }

func marksOf(total uint64) diskMarks {
	return diskMarks{
		low: min(diskLowBytesMax, total/diskLowShare), short: min(diskShortBytesMax, total/(4*diskLowShare)),
		reserve: min(diskReserveBytesMax, total/(4*diskLowShare)),
	}
}

// next is the level after a look at the disk. A level is left only when there is more room than where it began, so
// that a disk at a mark does not change it back and forth.
func (m diskMarks) next(level actors.SpaceLevel, free uint64) actors.SpaceLevel {
	switch {
	case free < m.short, level == actors.SpaceShort && free < 2*m.short:
		return actors.SpaceShort
	case free < m.low, level != actors.SpaceEnough && free < m.enough():
		return actors.SpaceLow
	default:
		return actors.SpaceEnough
	}
}

// enough is what ends a shortage.
func (m diskMarks) enough() uint64 { return m.low + m.low/4 }

// spaceWatch keeps a Space up to date with the disk, and holds a reserve on it:
//
//	enough room --> the reserve is there  --> nearly full --> it is deleted --> enough room --> it is made again
type spaceWatch struct {
	dir   string
	free  func(dir string) (free, total uint64, err error)
	alloc func(f *os.File, bytes int64) error // allocate but in tests
	space *actors.Space
	log   *slog.Logger
	fault string // the last failure that was logged
	// written says that the file system can't allocate: the reserve is written, a piece at a time. rest counts the looks until
	// one that could not be made is tried again.
	written bool
	rest    int
}

// look looks at the disk once.
func (w *spaceWatch) look() {
	if err := w.act(); err != nil && err.Error() != w.fault {
		w.fault = err.Error()
		w.log.Warn("disk space monitoring failed for the data directory", "err", err)
	}
}

func (w *spaceWatch) act() error {
	free, total, err := w.free(w.dir)
	if err != nil {
		return err
	}
	marks, was := marksOf(total), w.space.Level()
	level := marks.next(was, free)
	w.space.SetBytes(free, total)
	w.space.Set(level)
	if level != was {
		w.log.Warn("free disk space crossed a threshold", "level", level, "was", was, "free_bytes", free, "bytes", total, "low_mark", marks.low, "short_mark", marks.short)
	}
	switch {
	case level == actors.SpaceShort:
		err = os.Remove(w.reserve())
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		w.log.Warn("disk is nearly full: freeing space by deleting the reserve file, a placeholder kept for this emergency", "bytes", marks.reserve)
	case w.rest > 0:
		w.rest--
	case level == actors.SpaceEnough && free >= marks.enough()+marks.reserve:
		if err = w.makeReserve(int64(marks.reserve)); err != nil {
			w.rest = reserveRetryLooks
			if left := os.Remove(w.reserve()); !errors.Is(left, fs.ErrNotExist) {
				err = errors.Join(err, left)
			}
			return fmt.Errorf("cannot create the reserve file, which sets aside disk space for emergencies: %w", err)
		}
	}
	return err
}

func (w *spaceWatch) reserve() string { return filepath.Join(w.dir, reserveFile) }

// makeReserve makes the file, unless it is there. A part of one, after a crash, is completed.
func (w *spaceWatch) makeReserve(bytes int64) error {
	if info, err := os.Stat(w.reserve()); err == nil && info.Size() >= bytes && (w.written || !isSparse(info)) {
		return nil
	}
	f, err := os.OpenFile(w.reserve(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	if !w.written {
		if err = w.alloc(f, bytes); err == nil {
			err = checkAllocated(f)
		}
		w.written = errors.Is(err, errors.ErrUnsupported)
	}
	if w.written {
		err = extend(f, bytes)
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

// extend writes the next piece of a file that should have so many bytes: ext2, ZFS and NFS before 4.2 can't allocate one. What
// it writes is random, for a file system that compresses would keep no room for anything else.
func extend(f *os.File, bytes int64) error {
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

// run looks at the disk until ctx ends.
func (w *spaceWatch) run(ctx context.Context) {
	t := time.NewTicker(spaceInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			w.look()
		}
	}
}
