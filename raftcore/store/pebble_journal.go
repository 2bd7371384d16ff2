package store

import (
	"errors"
	"io/fs"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// segmentFS is the directory of a journal on a real disk, or on one that Pebble's tests have.
type segmentFS struct {
	vfs.FS
	dir      string
	counters *Counters
	stage    []byte // for cold values, of the goroutine that appends
}

// makeDurable creates the directory, so that it is there after a power loss.
func (f *segmentFS) makeDurable() error {
	if err := f.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	return syncDir(f.FS, f.PathDir(f.dir))
}

func syncDir(in vfs.FS, name string) error {
	d, err := in.OpenDir(name)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// begun says whether there is a segment.
func (f *segmentFS) begun() (bool, error) {
	names, err := f.FS.List(f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return len(names) > 0, err
}

// Open is part of journal.FS.
func (f *segmentFS) Open(name string) (journal.File, error) {
	path := f.PathJoin(f.dir, name)
	file, err := f.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	return &segmentFile{file, f, path}, nil
}

// List is part of journal.FS.
func (f *segmentFS) List() (map[string]int64, error) {
	names, err := f.FS.List(f.dir)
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

// Remove is part of journal.FS.
func (f *segmentFS) Remove(name string) error { return f.FS.Remove(f.PathJoin(f.dir, name)) }

// SyncDir is part of journal.FS.
func (f *segmentFS) SyncDir() error { return syncDir(f.FS, f.dir) }

// segmentFile counts, and measures syncs.
type segmentFile struct {
	vfs.File
	in   *segmentFS
	path string
}

// WriteParts is part of journal.File.
func (f *segmentFile) WriteParts(parts [][]byte, at int64) error {
	f.in.counters.Written.Add(uint64(partsBytes(parts)))
	return writeParts(f.File, parts, at)
}

func partsBytes(parts [][]byte) (sum int64) {
	for _, p := range parts {
		sum += int64(len(p))
	}
	return sum
}

// Sync is part of journal.File.
func (f *segmentFile) Sync() error {
	began := time.Now()
	err := f.SyncData()
	f.in.counters.Fsync.Observe(time.Since(began).Nanoseconds())
	return err
}

func writeEach(f vfs.File, parts [][]byte, at int64) error {
	for _, p := range parts {
		if _, err := f.WriteAt(p, at); err != nil {
			return err
		}
		at += int64(len(p))
	}
	return nil
}
