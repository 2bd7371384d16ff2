package disk

import (
	"errors"
	"io/fs"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// SealedDirName is the name of the directory of the sealed files.
const SealedDirName = "sealed"

// sealedFS is the directory of the sealed files. It is created with the first one, because earlier
// releases refuse a data directory that has it.
type sealedFS struct{ segmentFS }

func newSealedFS(o PebbleOptions) *sealedFS {
	dir := o.FS.PathJoin(o.FS.PathDir(o.JournalDir), SealedDirName)
	return &sealedFS{segmentFS{FS: o.FS, dir: dir, counters: o.Counters, omitsFsyncLatency: true}}
}

// Open implements journal.FS.
func (f *sealedFS) Open(name string) (journal.File, error) {
	if err := f.createDirDurably(); err != nil {
		return nil, err
	}
	return f.segmentFS.Open(name)
}

// OpenForReading implements journal.ReadOnlyOpener.
func (f *sealedFS) OpenForReading(name string) (journal.File, error) {
	path := f.PathJoin(f.dir, name)
	file, err := f.FS.Open(path)
	if err != nil {
		return nil, err
	}
	return &segmentFile{file, &f.segmentFS, path}, nil
}

// List implements journal.FS.
func (f *sealedFS) List() (map[string]int64, error) {
	if _, err := f.Stat(f.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return f.segmentFS.List()
}
