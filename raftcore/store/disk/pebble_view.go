package disk

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
)

type pebbleView struct {
	snapshot        *pebble.Snapshot
	reusesIterators bool
	idleIterators   []*pebble.Iterator
}

var (
	_ store.FirstOrLastKeyFinder = (*pebbleView)(nil)
	_ engine.SmallValueScanner   = (*pebbleView)(nil)
	_ engine.IteratorReuser      = (*pebbleView)(nil)
)

func (v *pebbleView) Get(key []byte) ([]byte, error) {
	value, closer, err := v.snapshot.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, store.ErrNotFound
	}
	if err != nil {
		return nil, markIfCorrupt(err)
	}

	copied := append([]byte{}, value...)
	return copied, markIfCorrupt(closer.Close())
}

func (v *pebbleView) newIterator(lo, hi []byte) (*pebble.Iterator, error) {
	if len(lo) == 0 {
		lo = nil // with the race detector, Pebble panics on a bound that is empty but not nil
	}

	if last := len(v.idleIterators) - 1; last >= 0 {
		it := v.idleIterators[last]
		v.idleIterators = v.idleIterators[:last]
		it.SetBounds(lo, hi)
		return it, nil
	}
	return v.snapshot.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
}

// ReuseIterators implements IteratorReuser.
func (v *pebbleView) ReuseIterators() { v.reusesIterators = true }

// release ends the use of an iterator, and returns its error.
func (v *pebbleView) release(it *pebble.Iterator) error {
	if !v.reusesIterators || it.Error() != nil {
		return markIfCorrupt(it.Close())
	}
	v.idleIterators = append(v.idleIterators, it)
	return nil
}

func (v *pebbleView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	it, err := v.newIterator(lo, hi)
	if err != nil {
		return markIfCorrupt(err)
	}

	start, step := it.First, it.Next
	if reverse {
		start, step = it.Last, it.Prev
	}

	for ok := start(); ok; ok = step() {
		value, err := it.ValueAndErr()
		if err != nil {
			return errors.Join(markIfCorrupt(err), it.Close())
		}
		if !f(it.Key(), value) {
			break
		}
	}

	return v.release(it)
}

// FirstOrLastKey implements FirstOrLastKeyFinder.
func (v *pebbleView) FirstOrLastKey(lo, hi []byte, reverse bool) ([]byte, error) {
	it, err := v.newIterator(lo, hi)
	if err != nil {
		return nil, markIfCorrupt(err)
	}

	var key []byte
	if reverse && it.Last() || !reverse && it.First() {
		key = append(key, it.Key()...)
	}
	return key, v.release(it)
}

// ScanSmallValues implements SmallValueScanner.
func (v *pebbleView) ScanSmallValues(lo, hi []byte, bytesMax int, f func(key, value []byte) bool) error {
	it, err := v.newIterator(lo, hi)
	if err != nil {
		return markIfCorrupt(err)
	}

	for ok := it.First(); ok; ok = it.Next() {
		var value []byte
		if lazy := it.LazyValue(); lazy.Len() <= bytesMax {
			value, err = it.ValueAndErr()
		}
		if err != nil {
			return errors.Join(markIfCorrupt(err), it.Close())
		}
		if !f(it.Key(), value) {
			break
		}
	}

	return v.release(it)
}

func (v *pebbleView) Close() (err error) {
	for _, it := range v.idleIterators {
		err = errors.Join(err, markIfCorrupt(it.Close()))
	}
	v.idleIterators = nil
	return errors.Join(err, v.snapshot.Close())
}
