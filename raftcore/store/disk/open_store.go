package disk

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
)

// Open opens or creates the store in o.Dir and o.JournalDir. It returns the same errors as
// OpenPebble.
//
// A store of an early release keeps everything in Pebble. Open adds a journal to it, so the caller
// must first lock out those releases. That copies no data: existing values stay in Pebble until they
// are deleted or sealed. A crash at any point leaves a valid store of either kind.
func Open(o PebbleOptions) (store.KV, error) {
	o.setDefaults()
	hasJournal, err := findParts(o)
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
	}

	if !hasJournal {
		k, err := openWithoutJournal(o)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(k.Flush(), k.Close()); err != nil {
			return nil, fmt.Errorf("open store %s: %w", o.Dir, err)
		}
	}

	k, err := openJournaledPebble(o)
	if err != nil {
		return nil, err
	}
	return k, nil
}

func (k *pebbleKV) readFormatVersion() (uint32, error) {
	v, err := k.View()
	if err != nil {
		return 0, err
	}

	format, err := store.LoadFormatVersion(v)
	return format, errors.Join(err, v.Close())
}

// openWithoutJournal opens a store in which findParts has found no journal. It returns ErrDamaged if
// the store has had one.
func openWithoutJournal(o PebbleOptions) (*pebbleKV, error) {
	k, err := openPebble(o)
	if err != nil {
		return nil, err
	}

	replayPosition, err := engine.LoadReplayPosition(k)
	if err == nil && replayPosition != 0 {
		err = fmt.Errorf("%w: the journal %s is missing or empty", store.ErrDamaged, o.JournalDir)
	}
	if err == nil {
		err = k.previous.checkAbsentJournal(o, k)
	}
	if err != nil {
		return nil, fmt.Errorf("open store %s: %w", o.Dir, errors.Join(err, k.Close()))
	}
	return k, nil
}

// CheckComplete returns ErrDamaged if only a part of a store exists. A new, empty store would take that
// part for its garbage.
func CheckComplete(o PebbleOptions) error {
	o.setDefaults()
	_, err := findParts(o)
	return err
}

// findParts reports whether the store has a journal, and returns the error of CheckComplete.
func findParts(o PebbleOptions) (hasJournal bool, err error) {
	hasJournal, journalErr := (&segmentFS{FS: o.FS, dir: o.JournalDir}).hasSegments()
	hasSealedFiles, sealedErr := newSealedFS(o).hasSegments()
	if err := errors.Join(journalErr, sealedErr); err != nil {
		return false, err
	}

	_, err = o.FS.Stat(o.Dir)
	return hasJournal, dircheck.ValidateParts(o.dirs(), !errors.Is(err, fs.ErrNotExist), hasJournal, hasSealedFiles)
}
