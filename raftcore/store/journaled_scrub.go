package store

import (
	"bytes"
	"errors"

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

// damaged returns the error of a read. If the value is not what was written, it tells of that, and the error says whose it is.
func (k *JournaledKV) damaged(key []byte, s journal.Span, err error) error {
	if !errors.Is(err, journal.ErrDamaged) {
		return err
	}
	g, _, _ := KeyGroup(key) // 0 for keys of the node: all groups share them
	d := &DamageError{Group: g, File: journal.Name(s.At.Segment()), Err: err}
	if f := k.onDamage.Load(); f != nil && *f != nil {
		(*f)(d)
	}
	return d
}

// Scrub reads so many bytes of values that perhaps nobody has read for long, beginning where the latest call has ended, and tells
// OnDamage of those that have changed. Once it has been through all, it begins again. One goroutine at a time.
func (k *JournaledKV) Scrub(bytesMax int) error {
	v, err := k.view()
	if err != nil {
		return k.fail("index: %w", err)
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
		return k.fail("scrubbing: %w", err)
	}
	return nil
}
