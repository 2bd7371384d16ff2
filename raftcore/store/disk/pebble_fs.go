package disk

import (
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
)

// blockOnErrorFS wraps the file system that Pebble uses, for two purposes:
//
//   - If a write to a WAL file or a directory fails, it blocks the calling goroutine forever,
//     because Pebble cannot handle the error (see pebble_fail.go).
//   - It tracks how far the WAL and the manifest are fsynced, so that corruption can be detected
//     after a restart.
type blockOnErrorFS struct {
	vfs.FS
	kv *pebbleKV
}

func (f *blockOnErrorFS) Unwrap() vfs.FS { return f.FS }

func (f *blockOnErrorFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	return f.wrapFileByType(name, file, err)
}

func (f *blockOnErrorFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(oldname, newname, category)
	return f.wrapFileByType(newname, file, err)
}

// Remove fails the store if an old manifest marker remains. Pebble would ignore that, and the next opening
// would take the marker for a file of another copy.
func (f *blockOnErrorFS) Remove(name string) error {
	err := f.FS.Remove(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) &&
		strings.HasPrefix(f.PathBase(name), dircheck.ManifestMarkerPrefix) {
		f.kv.failAndBlockForever("cannot replace the Pebble database's MANIFEST file: %w", err)
	}
	return err
}

func (f *blockOnErrorFS) OpenDir(name string) (vfs.File, error) {
	file, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &blockOnErrorFile{File: file, kv: f.kv, name: name}, nil
}

func (f *blockOnErrorFS) wrapFileByType(name string, file vfs.File, err error) (vfs.File, error) {
	log, ok := dircheck.ParseWALNumber(f.PathBase(name))
	switch {
	case !ok && err != nil:
		return file, err
	case !ok && strings.HasPrefix(f.PathBase(name), "MANIFEST-"):
		return f.wrapManifest(name, file)
	case !ok:
		return &tableFile{File: file, kv: f.kv}, nil
	}

	if err != nil {
		f.kv.failAndBlockForever("create write-ahead log file %s: %w", name, err)
	}
	return &blockOnErrorFile{File: file, kv: f.kv, name: name, walNumber: log, isWAL: true}, nil
}

// tableFile wraps the Pebble files that need no special handling, mainly the SSTables written by
// flushes and compactions. It counts each sync of such a file, which lets Progress report that this
// background work is advancing.
type tableFile struct {
	vfs.File
	kv *pebbleKV
}

func (f *tableFile) Write(p []byte) (int, error) {
	f.kv.counters.WrittenBytes.Add(uint64(len(p)))
	return f.File.Write(p)
}

func (f *tableFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	f.kv.backgroundSyncCount.Add(1)
	return full, err
}

func (f *tableFile) Sync() error {
	err := f.File.Sync()
	f.kv.backgroundSyncCount.Add(1)
	return err
}

func (f *tableFile) SyncData() error {
	err := f.File.SyncData()
	f.kv.backgroundSyncCount.Add(1)
	return err
}

// blockOnErrorFile wraps a directory or a WAL file. Pebble writes a WAL file sequentially, from one
// goroutine at a time.
type blockOnErrorFile struct {
	vfs.File
	kv           *pebbleKV
	name         string
	walNumber    uint32
	isWAL        bool
	writtenBytes uint64
}

func (f *blockOnErrorFile) blockOnError(operation string, err error) error {
	if err != nil {
		f.kv.failAndBlockForever("%s %s: %w", operation, f.name, err)
	}
	return nil
}

func (f *blockOnErrorFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	f.writtenBytes += uint64(n)
	f.kv.counters.WrittenBytes.Add(uint64(n))
	return n, f.blockOnError("write", err)
}

func (f *blockOnErrorFile) SyncTo(length int64) (bool, error) {
	full, err := f.File.SyncTo(length)
	return full, f.blockOnError("sync", err)
}

func (f *blockOnErrorFile) Sync() error { return f.syncAndUpdateWALMarker(time.Now(), f.File.Sync) }

func (f *blockOnErrorFile) SyncData() error {
	return f.syncAndUpdateWALMarker(time.Now(), f.File.SyncData)
}

func (f *blockOnErrorFile) Close() error { return f.blockOnError("close", f.File.Close()) }

func (f *blockOnErrorFile) syncAndUpdateWALMarker(start time.Time, sync func() error) error {
	err := sync()
	if f.isWAL {
		f.kv.counters.FsyncLatency.Observe(time.Since(start).Nanoseconds())
	}
	if err == nil && f.isWAL {
		f.kv.lastWALSyncMarker.Store(&dircheck.WALSyncMarker{FileNumber: f.walNumber, SyncedBytes: f.writtenBytes})
	}
	return f.blockOnError("fsync", err)
}
