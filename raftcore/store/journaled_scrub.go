package store

import (
	"bytes"
	"errors"
	"syscall"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// Scrub verifies a limited number of bytes per call. It counts each journal value and each index
// key as at least this many bytes, to account for the fixed cost of a disk read and of an iterator
// step.
const (
	scrubCostPerValueBytesMin = 4 << 10
	scrubCostPerKeyBytesMin   = 512
)

// keySpaceEnd sorts after all keys.
var keySpaceEnd = bytes.Repeat([]byte{0xff}, dataKeyBytes)

// OnCorruption implements CorruptionNotifier.
func (k *JournaledKV) OnCorruption(f func(*CorruptionError)) { k.onCorruption.Store(&f) }

// reportIfCorrupt handles the error from reading a journal value. If the value is corrupt or its
// disk sector is unreadable, it calls the OnCorruption callback and returns a *CorruptionError. It
// returns any other error unchanged.
func (k *JournaledKV) reportIfCorrupt(key []byte, s journal.ValueSpan, err error) error {
	if !errors.Is(err, journal.ErrDamaged) && !errors.Is(err, syscall.EIO) {
		return err
	}

	g, _, _ := RaftGroupOfKey(key) // g is 0 if the key belongs to no Raft group
	d := &CorruptionError{
		Group: g,
		File:  journal.SegmentFileName(s.Position.Segment()),
		Key:   bytes.Clone(key),
		Err:   err,
	}

	if f := k.onCorruption.Load(); f != nil && *f != nil {
		(*f)(d)
	}
	return d
}

// Restore implements ValueRestorer. It writes the intact value to the end of the journal.
func (k *JournaledKV) Restore(key, value []byte) (bool, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()

	if err := k.checkUsable(); err != nil {
		return false, err
	}

	k.writeMu.Lock()
	defer k.writeMu.Unlock()

	v, err := k.index.View()
	if err != nil {
		return false, k.markFailed("read the journal index: %w", err)
	}

	pointer, err := v.Get(key)
	if errors.Is(err, ErrNotFound) {
		return false, v.Close()
	}

	s, inJournal := decodeJournalPointer(pointer)
	if err := closeView(v, err); err != nil || !inJournal || !s.MatchesLengthAndChecksum(value) {
		return false, err
	}

	b := new(Batch)
	b.Set(key, value)
	err = k.appendAndMaybeSync(b, true)
	return err == nil, err
}

// Scrub verifies the checksums of about bytesMax bytes of values, and reports corrupt ones to the
// OnCorruption callback. Each call resumes where the previous one stopped, and starts over after
// the last key. Only one goroutine at a time may call it.
func (k *JournaledKV) Scrub(bytesMax int) error {
	v, err := k.newView()
	if err != nil {
		return k.markFailed("read the journal index: %w", err)
	}

	read, done := 0, true
	var buf []byte
	var fault error
	err = v.View.Scan(k.scrubCursor, keySpaceEnd, false, func(key, value []byte) bool {
		if s, ok := decodeJournalPointer(value); ok {
			buf, fault = v.readValueForMaintenance(buf[:0], key, s)
			if errors.Is(fault, ErrDamaged) {
				fault = nil // already reported to the OnCorruption callback
			}
			read += max(len(buf), scrubCostPerValueBytesMin)
		}

		read += max(len(key)+len(value), scrubCostPerKeyBytesMin)
		done = read < bytesMax && fault == nil
		if !done {
			k.scrubCursor = append(append(k.scrubCursor[:0], key...), 0)
		}
		return done
	})

	if done {
		k.scrubCursor = nil
	}
	if err := closeView(v, errors.Join(err, fault)); err != nil {
		return k.markFailed("scan the journal for corruption: %w", err)
	}
	return nil
}
