package journaled

import (
	"bytes"
	"cmp"
	"io/fs"
	"syscall"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// observedIndex, observedView, observedDir and observedFile pass control to the scenario after each
// read, each deletion of a file, and each write of a sealed file.
type observedIndex struct {
	engine.MemIndex
	sc *scenario
}

func (i observedIndex) View() (store.View, error) {
	v, err := i.MemIndex.View()
	return observedView{v, i.sc}, err
}

type observedView struct {
	store.View
	sc *scenario
}

func (v observedView) Get(key []byte) ([]byte, error) {
	defer v.sc.afterDiskAccess(readsPerInterruption)
	return v.View.Get(key)
}

func (v observedView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	defer v.sc.afterDiskAccess(readsPerInterruption)
	return v.View.Scan(lo, hi, reverse, f)
}

type observedDir struct {
	*journal.MemFS
	sc       *scenario
	isSealed bool
}

func (d observedDir) Open(name string) (journal.File, error) {
	f, err := d.MemFS.Open(name)
	return observedFile{f, d.sc, d.isSealed, name}, err
}

// OpenForReading fails for a removed file, as the real directory does.
func (d observedDir) OpenForReading(name string) (journal.File, error) {
	sizes, err := d.List()
	if _, exists := sizes[name]; !exists {
		return nil, cmp.Or(err, fs.ErrNotExist)
	}
	return d.Open(name)
}

// Remove is durable immediately for half of the files.
func (d observedDir) Remove(name string) error {
	defer d.sc.afterDiskAccess(1)
	if d.isSealed && d.sc.isInterruptible && d.sc.rnd.IntN(20) == 0 {
		return fs.ErrPermission
	}

	d.sc.counts.RemovedSegments++
	if d.isSealed {
		d.sc.counts.SealedFiles++
	}

	err := d.MemFS.Remove(name)
	if err == nil && d.sc.rnd.IntN(2) == 0 {
		err = d.SyncDir()
	}
	return err
}

// Rename makes or reuses a spare file. It is durable immediately for half of the files.
func (d observedDir) Rename(from, to string) error {
	if !d.sc.allowsReuse {
		d.sc.failf("the store keeps a spare file before its format allows that")
	}
	if journal.IsSpareFileName(from) {
		d.sc.counts.ReusedSegments++
		d.sc.lastReusedSegment = to
	} else {
		defer d.sc.afterDiskAccess(1)
	}

	err := d.MemFS.Rename(from, to)
	if err == nil && d.sc.rnd.IntN(2) == 0 {
		err = d.SyncDir()
	}
	return err
}

type observedFile struct {
	journal.File
	sc       *scenario
	isSealed bool
	name     string
}

// WriteParts sometimes fails for a sealed file, or silently stores something else.
func (f observedFile) WriteParts(parts [][]byte, at int64) error {
	if !f.isSealed {
		return f.File.WriteParts(parts, at)
	}

	defer f.sc.afterDiskAccess(2)
	if rnd := f.sc.rnd; f.sc.isInterruptible && rnd.IntN(30) == 0 {
		f.sc.counts.WriteFaults++
		if rnd.IntN(2) == 0 {
			return syscall.ENOSPC
		}

		data := bytes.Join(parts, nil)
		data[rnd.IntN(len(data))] ^= 1
		parts = [][]byte{data}
	}
	return f.File.WriteParts(parts, at)
}

// Sync sometimes leaves a wrong bit on the disk in a sealed file that has no other replica. Only a read
// that bypasses the page cache finds it.
func (f observedFile) Sync() error {
	sc, files := f.sc, f.sc.sealedFiles
	mayFail := f.isSealed && !sc.isReplicated && sc.isInterruptible
	if err := f.File.Sync(); err != nil || !mayFail || sc.rnd.IntN(10) > 0 {
		return err
	}

	sizes, err := files.List()
	if err != nil || sc.kv == nil {
		return err
	}

	sc.counts.WriteFaults++
	return files.FlipBitOnDisk(f.name, sc.rnd.Int64N(sizes[f.name]), 0)
}

func (f observedFile) DropCache() error { return f.File.(journal.CacheDropper).DropCache() }

func (f observedFile) ReadAt(p []byte, at int64) (int, error) {
	defer f.sc.afterDiskAccess(readsPerInterruption)
	return f.File.ReadAt(p, at)
}
