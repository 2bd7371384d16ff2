package actors

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// entryLoad reads a prefix of the stored entries [lo, hi) in the background. Its owner must call
// release when it no longer needs the entries.
type entryLoad struct {
	catchUpReservation
	lo, hi raftcore.Index

	// The replica may use entries and err only once isDone is set.
	isDone  bool
	entries store.LoadedEntries
	err     error
}

// loadEntries starts a load as soon as it fits the window. A single entry can exceed the usual size
// of a load, so previousBytes gives the size of the caller's previous load as an estimate.
func (m *sharedState) loadEntries(
	lo, hi raftcore.Index, window catchUpWindowID, p diskbudget.Priority, previousBytes int,
) *entryLoad {
	load := &entryLoad{lo: lo, hi: hi}
	stored := m.log.EntryRange(lo, hi)
	bytes := m.cfg.CatchUp.loadBytes(window)

	read := func(v store.View) (err error) {
		load.entries, err = stored.Load(v, uint64(bytes))
		load.resize(load.entries.Bytes())
		return err
	}
	done := func(err error) {
		load.isDone = true
		load.err = err
	}

	m.cfg.CatchUp.reserve(&load.catchUpReservation, window, max(bytes, previousBytes), func() {
		m.readInBackground(p, read, done)
	})
	return load
}
