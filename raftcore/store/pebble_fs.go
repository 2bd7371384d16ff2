package store

import (
	"path"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// logFS is the filesystem as Pebble sees it. The files of the log, and directories, do not return failures of writing: they
// stop the goroutine. They note how much of the log is synced, for the commits that follow.
type logFS struct {
	vfs.FS
	kv *pebbleKV
}

func (f *logFS) Unwrap() vfs.FS { return f.FS }

func (f *logFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	return f.wrap(name, file, err)
}

func (f *logFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(oldname, newname, category)
	return f.wrap(newname, file, err)
}

func (f *logFS) OpenDir(name string) (vfs.File, error) {
	file, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &guardedFile{File: file, kv: f.kv, name: name}, nil
}

func (f *logFS) wrap(name string, file vfs.File, err error) (vfs.File, error) {
	log, ok := logNumber(path.Base(name))
	switch {
	case !ok && err != nil:
		return file, err
	case !ok && f.kv.barrier != nil && strings.HasPrefix(path.Base(name), "MANIFEST-"):
		return &manifestFile{File: file, kv: f.kv}, nil
	case !ok:
		return &tableFile{File: file, kv: f.kv}, nil
	}
	if err != nil {
		f.kv.stop("create write-ahead log file %s: %w", name, err)
	}
	return &guardedFile{File: file, kv: f.kv, name: name, log: log, isLog: true}, nil
}

// manifestFile is what makes the tables of an Index take effect.
type manifestFile struct {
	vfs.File
	kv *pebbleKV
}

func (f *manifestFile) Write(p []byte) (int, error) {
	if err := f.kv.barrier(); err != nil {
		f.kv.stop("cannot fsync the Raft log files before updating the Pebble database's MANIFEST file: %w", err)
	}
	f.kv.counters.Written.Add(uint64(len(p)))
	return f.File.Write(p)
}

// tableFile is any other file: of flushes and compactions, which write in pieces and sync each.
type tableFile struct {
	vfs.File
	kv *pebbleKV
}

func (f *tableFile) Write(p []byte) (int, error) {
	f.kv.counters.Written.Add(uint64(len(p)))
	return f.File.Write(p)
}

func (f *tableFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	f.kv.progress.Add(1)
	return full, err
}

func (f *tableFile) Sync() error {
	err := f.File.Sync()
	f.kv.progress.Add(1)
	return err
}

func (f *tableFile) SyncData() error {
	err := f.File.SyncData()
	f.kv.progress.Add(1)
	return err
}

// guardedFile is a directory, or a log file, which Pebble writes in order, from one goroutine at a time.
type guardedFile struct {
	vfs.File
	kv      *pebbleKV
	name    string
	log     uint32
	isLog   bool
	written uint64
}

func (f *guardedFile) check(what string, err error) error {
	if err != nil {
		f.kv.stop("%s %s: %w", what, f.name, err)
	}
	return nil
}

func (f *guardedFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.written += uint64(n)
	f.kv.counters.Written.Add(uint64(n))
	return n, f.check("write", err)
}

func (f *guardedFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.check("sync", err)
}

func (f *guardedFile) Sync() error     { return f.synced(time.Now(), f.File.Sync) }
func (f *guardedFile) SyncData() error { return f.synced(time.Now(), f.File.SyncData) }
func (f *guardedFile) Close() error    { return f.check("close", f.File.Close()) }

func (f *guardedFile) synced(began time.Time, sync func() error) error {
	err := sync()
	if f.isLog {
		f.kv.counters.Fsync.Observe(time.Since(began).Nanoseconds())
	}
	if err == nil && f.isLog {
		f.kv.note.Store(&syncNote{Log: f.log, Synced: f.written})
	}
	return f.check("fsync", err)
}
