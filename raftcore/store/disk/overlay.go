package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// OpenReadOnly opens the store in o.Dir and o.JournalDir as a node would, but without modifying the
// disk. All writes, including those of crash recovery, stay in memory and are discarded by Close.
// The store is locked while it is open, unless o.ReadWithoutLock is set. OpenReadOnly returns the
// errors of OpenPebble, or fs.ErrNotExist if there is no store.
func OpenReadOnly(o PebbleOptions) (store.KV, error) {
	o.setDefaults()
	hasJournal, err := findParts(o)
	if err == nil {
		_, err = o.FS.Stat(o.Dir)
	}
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}

	o.FS = &overlayFS{
		FS:              o.FS,
		memoryLayer:     nativePathMemFS{vfs.NewMem()},
		hiddenDiskFiles: map[string]bool{},
		skipLock:        o.ReadWithoutLock,
	}

	o.noCompactions = true
	if hasJournal {
		k, _, err := openIndexAndJournal(o)
		if err != nil { // avoid returning a non-nil KV that holds a nil *JournaledKV
			return nil, err
		}
		return k, nil
	}

	k, err := openWithoutJournal(o)
	if err != nil {
		return nil, err
	}
	return k, nil
}

// overlayFS is a copy-on-write overlay that reads from a file system and keeps all changes in
// memory.
//
// Invariant: every file is in memory, deleted, or unchanged on disk.
type overlayFS struct {
	vfs.FS      // the underlying disk, which is only read
	memoryLayer nativePathMemFS
	skipLock    bool

	mu              sync.Mutex
	hiddenDiskFiles map[string]bool // files on disk that were deleted, or replaced by one in memory
}

// Unwrap implements vfs.FS. It returns nil so that callers cannot bypass the overlay and write to
// the disk.
func (f *overlayFS) Unwrap() vfs.FS { return nil }

// inMemory reports whether the named file is in the in-memory layer.
func (f *overlayFS) inMemory(name string) bool {
	_, err := f.memoryLayer.Stat(name)
	return err == nil
}

func notExistError(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
}

// hideDiskFile makes the overlay ignore the on-disk copy of the named file. It also creates the
// file's parent directory in memory.
func (f *overlayFS) hideDiskFile(name string) error {
	f.hiddenDiskFiles[name] = true
	return f.memoryLayer.MkdirAll(f.PathDir(name), 0o700)
}

func (f *overlayFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.hideDiskFile(name); err != nil {
		return nil, err
	}
	return f.memoryLayer.Create(name, c)
}

func (f *overlayFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	switch {
	case f.inMemory(name):
		return f.memoryLayer.Open(name, opts...)
	case f.hiddenDiskFiles[name]:
		return nil, notExistError("open", name)
	}

	return f.FS.Open(name, opts...)
}

// OpenReadWrite opens a file, but copies it into memory only on the first write. The journal opens
// all its segments for writing, and most are only read.
func (f *overlayFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if !f.inMemory(name) && !f.hiddenDiskFiles[name] {
		file, err := f.FS.Open(name, opts...)
		if err == nil {
			return &copyOnWriteFile{File: file, fs: f, name: name}, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}

	if err := f.hideDiskFile(name); err != nil {
		return nil, err
	}
	return f.memoryLayer.OpenReadWrite(name, c, opts...)
}

func (f *overlayFS) OpenDir(name string) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.memoryLayer.MkdirAll(name, 0o700); err != nil {
		return nil, err
	}
	return f.memoryLayer.OpenDir(name)
}

func (f *overlayFS) Remove(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.remove(name)
}

func (f *overlayFS) remove(name string) error {
	written := f.inMemory(name)
	if _, err := f.FS.Stat(name); !written && (err != nil || f.hiddenDiskFiles[name]) {
		return notExistError("remove", name)
	}

	f.hiddenDiskFiles[name] = true
	if written {
		return f.memoryLayer.Remove(name)
	}
	return nil
}

// RemoveAll handles only files, since no directory of an open store is ever removed.
func (f *overlayFS) RemoveAll(name string) error {
	if err := f.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f *overlayFS) Rename(oldname, newname string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.copyToMemory(oldname, newname); err != nil {
		return err
	}
	return f.remove(oldname)
}

func (f *overlayFS) Link(oldname, newname string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.copyToMemory(oldname, newname)
}

func (f *overlayFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.Remove(oldname); err != nil {
		return nil, err
	}
	return f.Create(newname, c)
}

// copyToMemory copies a file into the in-memory layer. The source and destination names may be
// equal.
func (f *overlayFS) copyToMemory(from, to string) (err error) {
	open := f.FS.Open
	if f.inMemory(from) {
		open = f.memoryLayer.Open
	} else if f.hiddenDiskFiles[from] {
		return notExistError("open", from)
	}

	source, err := open(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()

	if err := f.hideDiskFile(to); err != nil {
		return err
	}

	target, err := f.memoryLayer.Create(to, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}

func (f *overlayFS) MkdirAll(dir string, perm fs.FileMode) error {
	return f.memoryLayer.MkdirAll(dir, perm)
}

// Lock takes the lock on the real disk, so that no node can open the store meanwhile. On a
// read-only file system it takes no lock, because no node can start there.
func (f *overlayFS) Lock(name string) (io.Closer, error) {
	if f.skipLock {
		return io.NopCloser(nil), nil
	}
	lock, err := f.FS.Lock(name)
	if errors.Is(err, syscall.EROFS) {
		return io.NopCloser(nil), nil
	}
	return lock, err
}

func (f *overlayFS) List(dir string) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	names, err := f.FS.List(dir)
	written, inMemory := f.memoryLayer.List(dir)
	if err != nil && (!errors.Is(err, fs.ErrNotExist) || inMemory != nil) {
		return nil, err
	}

	for _, name := range names {
		if !f.hiddenDiskFiles[f.PathJoin(dir, name)] {
			written = append(written, name)
		}
	}
	return written, nil
}

func (f *overlayFS) Stat(name string) (vfs.FileInfo, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if info, err := f.memoryLayer.Stat(name); err == nil {
		return info, nil
	}
	if f.hiddenDiskFiles[name] {
		return nil, notExistError("stat", name)
	}
	return f.FS.Stat(name)
}

// copyOnWriteFile reads from a file on disk until the first write, which copies it into memory.
type copyOnWriteFile struct {
	vfs.File
	fs   *overlayFS
	name string

	mu             sync.RWMutex
	copiedToMemory bool
}

func (f *copyOnWriteFile) ReadAt(p []byte, at int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.File.ReadAt(p, at)
}

func (f *copyOnWriteFile) WriteAt(p []byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.copiedToMemory {
		if err := f.copyToMemory(); err != nil {
			return 0, err
		}
	}
	return f.File.WriteAt(p, at)
}

// copyToMemory switches f to an in-memory copy of the file. Only the journal's current segment
// needs this, because it is the only existing file that is written to.
func (f *copyOnWriteFile) copyToMemory() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()

	if err := f.fs.copyToMemory(f.name, f.name); err != nil {
		return err
	}

	copied, err := f.fs.memoryLayer.OpenReadWrite(f.name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}

	onDisk := f.File
	f.File = copied
	f.copiedToMemory = true
	return onDisk.Close()
}

// Fd returns an invalid descriptor, so that callers cannot bypass WriteAt and write to the disk.
func (f *copyOnWriteFile) Fd() uintptr { return vfs.InvalidFd }

func (f *copyOnWriteFile) Sync() error     { return nil }
func (f *copyOnWriteFile) SyncData() error { return nil }

func (f *copyOnWriteFile) SyncTo(int64) (bool, error) { return true, nil }
