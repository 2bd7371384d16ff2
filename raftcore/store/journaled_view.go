package store

import (
	"bytes"
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// journaledView reads the keys from the index, and large values where they lie.
type journaledView struct {
	View
	kv  *JournaledKV
	pin *journal.Pin
	buf []byte // of Scan
}

// Get is part of View.
func (v *journaledView) Get(key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if err != nil {
		return nil, err
	}
	if s, ok := pointed(value); ok {
		return v.read(nil, key, s)
	}
	return value, nil
}

// AppendValue is part of Appender.
func (v *journaledView) AppendValue(dst, key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if err != nil {
		return dst, err
	}
	if s, ok := pointed(value); ok {
		return v.read(dst, key, s)
	}
	return append(dst, value...), nil
}

// Scan is part of View.
func (v *journaledView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var fault error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		if bytes.Equal(key, positionKey) {
			return true
		}
		if s, ok := pointed(value); ok {
			if v.buf, fault = v.read(v.buf[:0], key, s); fault != nil {
				return false
			}
			value = v.buf
		}
		return f(key, value)
	})
	return errors.Join(err, fault)
}

func (v *journaledView) read(dst, key []byte, s journal.Span) ([]byte, error) {
	dst, err := v.kv.journal.AppendValue(dst, s)
	return dst, v.kv.damaged(key, s, err)
}

// inspect is read for the store's own upkeep.
func (v *journaledView) inspect(dst, key []byte, s journal.Span) ([]byte, error) {
	dst, err := v.kv.journal.Inspect(dst, s)
	return dst, v.kv.damaged(key, s, err)
}

// KeepsSpace is part of SpaceKeeper.
func (v *journaledView) KeepsSpace() bool { return v.kv.journal.Keeps(v.pin) }

// edge implements edger.
func (v *journaledView) edge(lo, hi []byte, reverse bool) ([]byte, error) {
	return edgeKey(v.View, lo, hi, reverse)
}

// Close is part of View.
func (v *journaledView) Close() error {
	v.kv.journal.Unpin(v.pin)
	v.buf = nil
	return v.View.Close()
}

// copyTo puts a value into b, if it is still where it was, and whole.
func (v *journaledView) copyTo(b *Batch, m movable) error {
	value, err := v.View.Get(m.key)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if s, ok := pointed(value); !ok || s != m.at {
		return nil
	}
	if value, err = v.inspect(nil, m.key, m.at); errors.Is(err, ErrDamaged) {
		return nil
	}
	b.Set(m.key, value)
	return err
}
