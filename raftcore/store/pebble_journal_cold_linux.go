package store

import (
	"errors"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// WriteCold is part of journal.ColdWriter. The whole pages of cold go to the disk directly; what shares a page with its neighbours goes
// through the cache, as those do. Sync is needed as ever, for the disk's own cache and the file's length.
func (f *segmentFile) WriteCold(warm, cold [][]byte, at int64) error {
	from := at + partsBytes(warm)
	if err := f.WriteParts(warm, at); err != nil {
		return err
	}
	direct, ok := f.openDirect()
	if !ok {
		return f.WriteParts(cold, from)
	}
	f.in.counters.Written.Add(uint64(partsBytes(cold)))
	return errors.Join(f.writePages(direct, cold, from), direct.Close())
}

// openDirect opens the file once more, past the cache. ext4 and XFS keep both ways to a file coherent. Elsewhere, and when
// descriptors are short, the cache does as well.
func (f *segmentFile) openDirect() (*os.File, bool) {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil || fs.Type != unix.EXT4_SUPER_MAGIC && fs.Type != unix.XFS_SUPER_MAGIC || int64(fs.Bsize) > pageBytes {
		return nil, false
	}
	direct, err := os.OpenFile(f.path, os.O_WRONLY|unix.O_DIRECT, 0)
	return direct, err == nil
}

var pageBytes = int64(os.Getpagesize())

func (f *segmentFile) writePages(direct *os.File, parts [][]byte, at int64) error {
	stage, err := f.in.mappedStage()
	for end := at + partsBytes(parts); at < end && err == nil; {
		n, whole := nextPiece(at, end)
		parts = gatherParts(stage[:n], parts)
		if whole {
			_, err = direct.WriteAt(stage[:n], at)
		} else {
			_, err = f.WriteAt(stage[:n], at)
		}
		at += n
	}
	return err
}

// nextPiece returns how much of a range is written next: whole pages, or a part of one.
func nextPiece(at, end int64) (bytes int64, whole bool) {
	if at%pageBytes != 0 || end-at < pageBytes {
		return min(pageBytes-at%pageBytes, end-at), false
	}
	return min(end-end%pageBytes-at, stageBytes), true
}

// gatherParts fills b from the front of parts, and returns the rest.
func gatherParts(b []byte, parts [][]byte) [][]byte {
	for len(b) > 0 {
		n := copy(b, parts[0])
		if b, parts[0] = b[n:], parts[0][n:]; len(parts[0]) == 0 {
			parts = parts[1:]
		}
	}
	return parts
}

const stageBytes = 8 << 20

// mappedStage returns memory that a disk can read from: it begins with a page. It lives as long as f.
func (f *segmentFS) mappedStage() ([]byte, error) {
	if f.stage != nil {
		return f.stage, nil
	}
	b, err := unix.Mmap(-1, 0, stageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(b, unix.MADV_HUGEPAGE) // a wish: the disk gets a few large pieces instead of one for each page
	f.stage = b
	runtime.AddCleanup(f, func(b []byte) { _ = unix.Munmap(b) }, b) // which fails only for what is not mapped
	return b, nil
}
