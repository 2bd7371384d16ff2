package store

import (
	"bytes"
	"errors"
	"syscall"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// What a value in the journal, and a key in the index, count at least: a read of its own, and a step of a scan, cost as much as reading
// so many bytes.
const (
	scrubbedValueBytesMin = 4 << 10
	scrubbedKeyBytesMin   = 512
)

// lastKey is behind all keys.
var lastKey = bytes.Repeat([]byte{0xff}, dataKeyBytes)

// OnDamage is part of Scrubbing.
func (k *JournaledKV) OnDamage(f func(*DamageError)) { k.onDamage.Store(&f) }

// damaged returns the error of a read. If the value is corrupt, or lies in a sector that the disk
// cannot read, it reports that to OnDamage and returns a *DamageError.
func (k *JournaledKV) damaged(key []byte, s journal.Span, err error) error {
	if !errors.Is(err, journal.ErrDamaged) && !errors.Is(err, syscall.EIO) {
		return err
	}
	g, _, _ := KeyGroup(key) // 0 for keys of the node: all groups share them
	d := &DamageError{Group: g, File: journal.Name(s.At.Segment()), Key: bytes.Clone(key), Err: err}
	if f := k.onDamage.Load(); f != nil && *f != nil {
		(*f)(d)
	}
	return d
}

// Restore is part of Restorer. It writes the value to the end of the journal, as Collect does.
func (k *JournaledKV) Restore(key, value []byte) (bool, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if err := k.usable(); err != nil {
		return false, err
	}
	k.writing.Lock()
	defer k.writing.Unlock()
	v, err := k.index.View()
	if err != nil {
		return false, k.fail("read the journal index: %w", err)
	}
	pointer, err := v.Get(key)
	if errors.Is(err, ErrNotFound) {
		return false, v.Close()
	}
	s, inJournal := pointed(pointer)
	if err := closed(v, err); err != nil || !inJournal || !s.Matches(value) {
		return false, err
	}
	b := new(Batch)
	b.Set(key, value)
	err = k.write(b, true)
	return err == nil, err
}

// Scrub reads so many bytes of values that perhaps nobody has read for long, beginning where the latest call has ended, and tells
// OnDamage of those that have changed. Once it has been through all, it begins again. One goroutine at a time.
func (k *JournaledKV) Scrub(bytesMax int) error {
	v, err := k.view()
	if err != nil {
		return k.fail("read the journal index: %w", err)
	}
	read, done := 0, true
	var buf []byte
	var fault error
	err = v.View.Scan(k.scrubbed, lastKey, false, func(key, value []byte) bool {
		if s, ok := pointed(value); ok {
			if buf, fault = v.inspect(buf[:0], key, s); errors.Is(fault, ErrDamaged) {
				fault = nil // its group has been told
			}
			read += max(len(buf), scrubbedValueBytesMin)
		}
		read += max(len(key)+len(value), scrubbedKeyBytesMin)
		if done = read < bytesMax && fault == nil; !done {
			k.scrubbed = append(append(k.scrubbed[:0], key...), 0)
		}
		return done
	})
	if done {
		k.scrubbed = nil
	}
	if err := closed(v, errors.Join(err, fault)); err != nil {
		return k.fail("scan the journal for corruption: %w", err)
	}
	return nil
}
