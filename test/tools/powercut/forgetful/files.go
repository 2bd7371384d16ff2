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

// files tracks the unsynced data of all files on a disk.
type files struct {
	live, kept string // directories
	fault      atomic.Int32

	mu       sync.Mutex
	unsynced map[uint64]*unsynced // keyed by the inode of the live file
}

// unsynced is a byte range that covers at least all writes to a file since its last fsync. Its lock
// is held during each write, so that an fsync never sees a partial write.
type unsynced struct {
	mu       sync.Mutex
	from, to int64 // empty if equal
	since    time.Time
}

func (u *unsynced) add(from, to int64) {
	if u.from == u.to {
		u.from, u.to, u.since = from, to, time.Now()
		return
	}
	u.from, u.to = min(u.from, from), max(u.to, to)
}

func (f *files) of(file *os.File) (*unsynced, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	inode := info.Sys().(*syscall.Stat_t).Ino
	f.mu.Lock()
	defer f.mu.Unlock()
	u := f.unsynced[inode]
	if u == nil {
		u = new(unsynced)
		f.unsynced[inode] = u
	}
	return u, nil
}

// inKept returns the path of the durable copy of a live file.
func (f *files) inKept(path string) string {
	return filepath.Join(f.kept, strings.TrimPrefix(path, f.live))
}

// open opens the live and the durable copy of a file.
func (f *files) open(path string) (*pair, error) {
	live, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	kept, err := os.OpenFile(f.inKept(path), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		live.Close()
		return nil, err
	}
	u, err := f.of(live)
	return &pair{live: live, kept: kept, unsynced: u}, err
}

// keepPath persists a file if it has had unsynced data for at least age.
func (f *files) keepPath(path string, age time.Duration) error {
	if Fault(f.fault.Load()) != Sound {
		return nil
	}
	p, err := f.open(path)
	if err != nil {
		return err
	}
	defer p.close()
	return p.keep(age)
}

// sectorBytes is the unit of atomic writes.
const sectorBytes = 512

// tear persists a random half of a file's unsynced sectors. Gaps that were never written read as
// zeros.
func (f *files) tear(path string) error {
	p, err := f.open(path)
	if err != nil {
		return err
	}
	defer p.close()
	info, err := p.live.Stat()
	if err != nil {
		return err
	}
	u := p.unsynced
	for at := u.from / sectorBytes * sectorBytes; at < min(u.to, info.Size()); at += sectorBytes {
		if rand.IntN(2) == 0 {
			continue
		}
		if _, err := io.Copy(io.NewOffsetWriter(p.kept, at), io.NewSectionReader(p.live, at, sectorBytes)); err != nil {
			return err
		}
	}
	return nil
}

// pair is the live and the durable copy of a file.
type pair struct {
	live, kept *os.File
	unsynced   *unsynced
}

func (p *pair) close() {
	p.live.Close()
	p.kept.Close()
}

// keep copies the unsynced range to the durable copy, if it is at least age old.
func (p *pair) keep(age time.Duration) error {
	u := p.unsynced
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.from == u.to || time.Since(u.since) < age {
		return nil
	}
	info, err := p.live.Stat()
	if err != nil {
		return err
	}
	if err := p.kept.Truncate(info.Size()); err != nil {
		return err
	}
	if _, err := io.Copy(io.NewOffsetWriter(p.kept, u.from), io.NewSectionReader(p.live, u.from, u.to-u.from)); err != nil {
		return err
	}
	u.from, u.to = 0, 0
	return nil
}

// file is an open file handle.
type file struct {
	*fuse.LoopbackFile
	files *files
	pair  *pair
}

// PassthroughFd implements fuse.FilePassthroughFder. It disables passthrough, with which the kernel
// would bypass Write.
func (f *file) PassthroughFd() (int, bool) { return 0, false }

// Write implements fuse.FileWriter.
func (f *file) Write(ctx context.Context, data []byte, off int64) (uint32, syscall.Errno) {
	f.pair.unsynced.mu.Lock()
	defer f.pair.unsynced.mu.Unlock()
	f.pair.unsynced.add(off, off+int64(len(data)))
	return f.LoopbackFile.Write(ctx, data, off)
}

// Allocate implements fuse.FileAllocater.
func (f *file) Allocate(ctx context.Context, off, size uint64, mode uint32) syscall.Errno {
	f.pair.unsynced.mu.Lock()
	defer f.pair.unsynced.mu.Unlock()
	f.pair.unsynced.add(int64(off), int64(off+size))
	return f.LoopbackFile.Allocate(ctx, off, size, mode)
}

// Setattr implements fuse.FileSetattrer.
func (f *file) Setattr(ctx context.Context, in *wire.SetAttrIn, out *wire.AttrOut) syscall.Errno {
	f.pair.unsynced.mu.Lock()
	defer f.pair.unsynced.mu.Unlock()
	if size, ok := in.GetSize(); ok {
		f.pair.unsynced.add(int64(size), math.MaxInt64)
	}
	return f.LoopbackFile.Setattr(ctx, in, out)
}

// Fsync implements fuse.FileFsyncer. It also fsyncs the real file, for realistic latency.
func (f *file) Fsync(ctx context.Context, flags uint32) syscall.Errno {
	if errno := f.LoopbackFile.Fsync(ctx, flags); errno != 0 {
		return errno
	}
	switch Fault(f.files.fault.Load()) {
	case Lying:
		return 0
	case Failing:
		return syscall.EIO
	}
	return fuse.ToErrno(f.pair.keep(0))
}

// Release implements fuse.FileReleaser.
func (f *file) Release(ctx context.Context) syscall.Errno {
	f.pair.close()
	return f.LoopbackFile.Release(ctx)
}
