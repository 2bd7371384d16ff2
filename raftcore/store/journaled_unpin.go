package store

import (
	"bytes"
	"errors"
	"fmt"
)

const (
	// unpinnedValueBytesMax limits the journal values that a journalUnpinner keeps in memory. Beyond
	// it, the view stays pinned.
	unpinnedValueBytesMax = 16 << 20
	// These limit one step of a journalUnpinner.
	unpinStepKeysMax   = 1 << 17
	unpinStepValuesMax = 256
)

// journalUnpinner lets a view of one key prefix stay open without keeping any journal file on disk.
// It copies the prefix's few large values into memory, after which the index is enough.
type journalUnpinner struct {
	nextKey, endKey []byte
	values          map[string][]byte
	valueBytes      int
}

func newJournalUnpinner(prefix []byte) journalUnpinner {
	return journalUnpinner{nextKey: prefix, endKey: prefixUpperBound(prefix), values: map[string][]byte{}}
}

// step copies further values. It returns the view to read and close in place of v, even on error.
func (u *journalUnpinner) step(v View) (View, error) {
	journaled, isPinned := v.(*journaledView)
	if !isPinned || u.valueBytes > unpinnedValueBytesMax {
		return v, nil
	}

	keys, values, isDone := 0, 0, true
	var fault error
	err := journaled.View.Scan(u.nextKey, u.endKey, false, func(key, value []byte) bool {
		if keys == unpinStepKeysMax || values == unpinStepValuesMax || u.valueBytes > unpinnedValueBytesMax {
			u.nextKey, isDone = bytes.Clone(key), false
			return false
		}

		keys++
		if span, ok := decodeJournalPointer(value); ok {
			values++
			u.valueBytes += int(span.Length)
			u.values[string(key)], fault = journaled.Get(key)
		}
		return fault == nil
	})
	if err := errors.Join(err, fault); err != nil || !isDone {
		return v, err
	}

	journaled.kv.journal.Unpin(journaled.segmentPin)
	return &unpinnedView{journaled.View, u.values}, nil
}

// unpinnedView is a view of the index, with the journal values that a journalUnpinner has copied.
type unpinnedView struct {
	View
	values map[string][]byte
}

func (v *unpinnedView) resolve(key, indexValue []byte) ([]byte, error) {
	if _, isPointer := decodeJournalPointer(indexValue); !isPointer {
		return indexValue, nil
	}

	value, ok := v.values[string(key)]
	if !ok {
		return nil, fmt.Errorf("read key %x: the view no longer has access to the journal", key)
	}
	return bytes.Clone(value), nil
}

// Get implements View.
func (v *unpinnedView) Get(key []byte) ([]byte, error) {
	value, err := v.View.Get(key)
	if err != nil {
		return nil, err
	}
	return v.resolve(key, value)
}

// Scan implements View.
func (v *unpinnedView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var fault error
	err := v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		value, fault = v.resolve(key, value)
		return fault == nil && f(key, value)
	})
	return errors.Join(err, fault)
}
