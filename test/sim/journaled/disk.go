package journaled

import (
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// observedIndex, observedView, observedDir and observedFile pass control to the scenario after each
// read and each deletion of a file.
type observedIndex struct {
	store.MemIndex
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
	sc *scenario
}

func (d observedDir) Open(name string) (journal.File, error) {
	f, err := d.MemFS.Open(name)
	return observedFile{f, d.sc}, err
}

// Remove is durable immediately for half of the files.
func (d observedDir) Remove(name string) error {
	defer d.sc.afterDiskAccess(1)
	d.sc.counts.RemovedSegments++

	err := d.MemFS.Remove(name)
	if err == nil && d.sc.rnd.IntN(2) == 0 {
		err = d.SyncDir()
	}
	return err
}

type observedFile struct {
	journal.File
	sc *scenario
}

func (f observedFile) ReadAt(p []byte, at int64) (int, error) {
	defer f.sc.afterDiskAccess(readsPerInterruption)
	return f.File.ReadAt(p, at)
}
