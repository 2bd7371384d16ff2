package forgetful

import (
	"context"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	fuse "github.com/hanwen/go-fuse/v2/fs"
	wire "github.com/hanwen/go-fuse/v2/fuse"
)

// dirtyTracker tracks the unsynced data of all files on a disk.
type dirtyTracker struct {
	liveDir, durableDir string
	fault               atomic.Int32

	mu           sync.Mutex
	dirtyByInode map[uint64]*dirtyRange // keyed by the inode of the file in liveDir
}

// dirtyRange is a byte range that covers all writes to a file since its last fsync. Its lock is
// held during each write, so that an fsync never sees a partial write.
type dirtyRange struct {
	mu         sync.Mutex
	start, end int64 // the range is empty if these are equal
	dirtySince time.Time
}

func (u *dirtyRange) add(from, to int64) {
	if u.start == u.end {
		u.start = from
		u.end = to
		u.dirtySince = time.Now()
		return
	}
	u.start = min(u.start, from)
	u.end = max(u.end, to)
}

func (f *dirtyTracker) dirtyRangeOf(file *os.File) (*dirtyRange, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}

	inode := info.Sys().(*syscall.Stat_t).Ino
	f.mu.Lock()
	defer f.mu.Unlock()

	u := f.dirtyByInode[inode]
	if u == nil {
		u = new(dirtyRange)
		f.dirtyByInode[inode] = u
	}
	return u, nil
}

// durablePath maps a path in liveDir (the data that programs see) to the same file in durableDir
// (the data that survives a power cut).
func (f *dirtyTracker) durablePath(path string) string {
	return filepath.Join(f.durableDir, strings.TrimPrefix(path, f.liveDir))
}

// openCopies opens both copies of a file: the live copy, which programs see, and the durable copy,
// which survives a power cut.
func (f *dirtyTracker) openCopies(path string) (*fileCopies, error) {
	live, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}

	durable, err := os.OpenFile(f.durablePath(path), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		live.Close()
		return nil, err
	}

	u, err := f.dirtyRangeOf(live)
	return &fileCopies{live: live, durable: durable, dirty: u}, err
}

// persistFile makes a file's unsynced data survive a power cut, if the file has had unsynced data
// for at least minAge.
func (f *dirtyTracker) persistFile(path string, minAge time.Duration) error {
	if Fault(f.fault.Load()) != FaultNone {
		return nil
	}

	p, err := f.openCopies(path)
	if err != nil {
		return err
	}
	defer p.close()
	return p.persistDirty(minAge)
}

// sectorBytes is the size of a disk sector. A power cut keeps or loses each sector as a whole.
const sectorBytes = 512

// persistRandomSectors copies a random half of a file's unsynced sectors to the file's durable copy
// (the one that survives a power cut). If that leaves holes in the durable copy, they read as
// zeros.
func (f *dirtyTracker) persistRandomSectors(path string) error {
	p, err := f.openCopies(path)
	if err != nil {
		return err
	}
	defer p.close()

	info, err := p.live.Stat()
	if err != nil {
		return err
	}

	u := p.dirty
	for at := u.start / sectorBytes * sectorBytes; at < min(u.end, info.Size()); at += sectorBytes {
		if rand.IntN(2) == 0 {
			continue
		}
		_, err := io.Copy(io.NewOffsetWriter(p.durable, at), io.NewSectionReader(p.live, at, sectorBytes))
		if err != nil {
			return err
		}
	}

	return nil
}

// fileCopies holds both copies of a file: the live copy, which programs see, and the durable copy,
// which survives a power cut.
type fileCopies struct {
	live, durable *os.File
	dirty         *dirtyRange
}

func (p *fileCopies) close() {
	p.live.Close()
	p.durable.Close()
}

// persistDirty copies the file's unsynced byte range from the live copy to the durable copy (the
// one that survives a power cut). It does nothing if the range has been dirty for less than minAge.
func (p *fileCopies) persistDirty(minAge time.Duration) error {
	u := p.dirty
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.start == u.end || time.Since(u.dirtySince) < minAge {
		return nil
	}

	info, err := p.live.Stat()
	if err != nil {
		return err
	}
	if err := p.durable.Truncate(info.Size()); err != nil {
		return err
	}
	if _, err := io.Copy(io.NewOffsetWriter(p.durable, u.start),
		io.NewSectionReader(p.live, u.start, u.end-u.start)); err != nil {
		return err
	}

	u.start = 0
	u.end = 0
	return nil
}

// file is an open file handle.
type file struct {
	*fuse.LoopbackFile
	tracker *dirtyTracker
	copies  *fileCopies
}

// PassthroughFd implements fuse.FilePassthroughFder. It disables FUSE passthrough, because in that
// mode the kernel writes directly to the underlying file without calling Write.
func (f *file) PassthroughFd() (int, bool) { return 0, false }

// Write implements fuse.FileWriter.
func (f *file) Write(ctx context.Context, data []byte, off int64) (uint32, syscall.Errno) {
	f.copies.dirty.mu.Lock()
	defer f.copies.dirty.mu.Unlock()
	f.copies.dirty.add(off, off+int64(len(data)))
	return f.LoopbackFile.Write(ctx, data, off)
}

// Allocate implements fuse.FileAllocater.
func (f *file) Allocate(ctx context.Context, off, size uint64, mode uint32) syscall.Errno {
	f.copies.dirty.mu.Lock()
	defer f.copies.dirty.mu.Unlock()
	f.copies.dirty.add(int64(off), int64(off+size))
	return f.LoopbackFile.Allocate(ctx, off, size, mode)
}

// Setattr implements fuse.FileSetattrer.
func (f *file) Setattr(ctx context.Context, in *wire.SetAttrIn, out *wire.AttrOut) syscall.Errno {
	f.copies.dirty.mu.Lock()
	defer f.copies.dirty.mu.Unlock()
	if size, ok := in.GetSize(); ok {
		f.copies.dirty.add(int64(size), math.MaxInt64)
	}
	return f.LoopbackFile.Setattr(ctx, in, out)
}

// Fsync implements fuse.FileFsyncer. It makes the file's unsynced data survive a simulated power
// cut. It also fsyncs the underlying file, so that the latency is realistic.
func (f *file) Fsync(ctx context.Context, flags uint32) syscall.Errno {
	if errno := f.LoopbackFile.Fsync(ctx, flags); errno != 0 {
		return errno
	}

	switch Fault(f.tracker.fault.Load()) {
	case FaultIgnoreFsync:
		return 0
	case FaultFailFsync:
		return syscall.EIO
	}

	return fuse.ToErrno(f.copies.persistDirty(0))
}

// Release implements fuse.FileReleaser.
func (f *file) Release(ctx context.Context) syscall.Errno {
	f.copies.close()
	return f.LoopbackFile.Release(ctx)
}
