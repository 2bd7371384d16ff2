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

	// Many loads run at once, so one that meets a large entry must first wait for that much room.
	var start func(reservedBytes int)
	start = func(reservedBytes int) {
		largeBytes := 0
		read := func(v store.View) (err error) {
			if largeBytes = stored.LargeEntryBytes(v, uint64(bytes)); largeBytes > reservedBytes {
				return nil
			}

			load.entries, err = stored.Load(v, uint64(bytes))
			load.resize(load.entries.Bytes())
			return err
		}
		done := func(err error) {
			if err == nil && largeBytes > reservedBytes && !load.isReleased {
				load.release()
				start(largeBytes)
				return
			}

			load.isDone = true
			load.err = err
		}

		m.cfg.CatchUp.reserve(&load.catchUpReservation, window, reservedBytes, func() {
			m.readInBackground(p, read, done)
		})
	}

	start(max(bytes, previousBytes))
	return load
}
