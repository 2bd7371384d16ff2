package disk

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// segmentFS implements journal.FS, the directory of the journal's segment files, on top of a Pebble
// vfs.FS. The vfs.FS may be the real disk or in memory.
type segmentFS struct {
	vfs.FS
	dir      string
	counters *store.Counters
	// omitsFsyncLatency is for files whose fsyncs no client waits for.
	omitsFsyncLatency bool
	directIOBuf       []byte // buffer for O_DIRECT writes; used only by the goroutine that appends
}

// createDirDurably creates the directory and fsyncs its parent, so that it survives a power loss.
func (f *segmentFS) createDirDurably() error {
	if err := f.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	return dircheck.SyncDir(f.FS, f.PathDir(f.dir))
}

func (f *segmentFS) listNames() ([]string, error) {
	names, err := f.FS.List(f.dir)
	return slices.DeleteFunc(names, portable.IsFinderFile), err
}

// hasSegments reports whether the journal directory exists and is not empty.
func (f *segmentFS) hasSegments() (bool, error) {
	names, err := f.listNames()
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return len(names) > 0, err
}

// Open implements journal.FS.
func (f *segmentFS) Open(name string) (journal.File, error) {
	path := f.PathJoin(f.dir, name)
	file, err := f.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	return &segmentFile{file, f, path}, nil
}

// List implements journal.FS.
func (f *segmentFS) List() (map[string]int64, error) {
	names, err := f.listNames()
	if err != nil {
		return nil, err
	}

	list := make(map[string]int64, len(names))
	for _, name := range names {
		info, err := f.Stat(f.PathJoin(f.dir, name))
		if err != nil {
			return nil, err
		}
		list[name] = info.Size()
	}

	return list, nil
}

// Remove implements journal.FS.
func (f *segmentFS) Remove(name string) error { return f.FS.Remove(f.PathJoin(f.dir, name)) }

var _ journal.ReusingFS = (*segmentFS)(nil)

// CanReuse implements journal.ReusingFS.
func (f *segmentFS) CanReuse(name string) bool {
	return f.FS == vfs.Default && isWorthOverwriting(f.PathJoin(f.dir, name))
}

// Rename implements journal.ReusingFS.
func (f *segmentFS) Rename(from, to string) error {
	return f.FS.Rename(f.PathJoin(f.dir, from), f.PathJoin(f.dir, to))
}

// Truncate implements journal.ReusingFS. Only files on the real disk are reused.
func (f *segmentFS) Truncate(name string, size int64) error {
	return os.Truncate(f.PathJoin(f.dir, name), size)
}

// SyncDir implements journal.FS.
func (f *segmentFS) SyncDir() error { return dircheck.SyncDir(f.FS, f.dir) }

// segmentFile implements journal.File, and records the bytes written and the fsync latency.
type segmentFile struct {
	vfs.File
	fs   *segmentFS
	path string
}

// WriteParts implements journal.File.
func (f *segmentFile) WriteParts(parts [][]byte, at int64) error {
	f.fs.counters.WrittenBytes.Add(uint64(totalLength(parts)))
	return writeParts(f.File, parts, at)
}

func totalLength(parts [][]byte) (sum int64) {
	for _, p := range parts {
		sum += int64(len(p))
	}
	return sum
}

// Sync implements journal.File.
func (f *segmentFile) Sync() error {
	began := time.Now()
	err := f.SyncData()
	if !f.fs.omitsFsyncLatency {
		f.fs.counters.FsyncLatency.Observe(time.Since(began).Nanoseconds())
	}
	return err
}

func writePartsOneByOne(f vfs.File, parts [][]byte, at int64) error {
	for _, p := range parts {
		if _, err := f.WriteAt(p, at); err != nil {
			return err
		}
		at += int64(len(p))
	}
	return nil
}

// The journal detects these interfaces only at run time.
var (
	_ journal.Prefetcher   = (*segmentFile)(nil)
	_ journal.RangeFlusher = (*segmentFile)(nil)
)
