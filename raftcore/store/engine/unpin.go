package engine

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

const (
	// unpinnedValueBytesMax limits the journal values that a journalUnpinner keeps in memory. Beyond
	// it, the view stays pinned.
	unpinnedValueBytesMax = 16 << 20
	// These limit one step of a journalUnpinner.
	unpinStepKeysMax   = 1 << 17
	unpinStepValuesMax = 256
)

// journalUnpinner lets a view of one key prefix stay open without keeping other data on disk.
// It copies the prefix's few large values into memory, and retains the files with its sealed rows.
type journalUnpinner struct {
	nextKey, endKey []byte
	runs            runindex.Range // those whose files are not retained yet
	values          map[string][]byte
	valueBytes      int
}

func newJournalUnpinner(prefix []byte) *journalUnpinner {
	end := layout.PrefixUpperBound(prefix)
	return &journalUnpinner{
		nextKey: prefix, endKey: end, runs: runindex.Range{Lo: prefix, Hi: end}, values: map[string][]byte{},
	}
}

// step copies further values. It returns the view to read and close in place of v, even on error.
func (u *journalUnpinner) step(v *journaledView) (store.View, error) {
	if u.valueBytes > unpinnedValueBytesMax {
		return v, nil
	}

	if err := u.retainFiles(v); err != nil || !u.runs.IsEmpty() {
		return v, err
	}

	keys, values, isDone := 0, 0, true
	var fault error
	err := v.index.plain.Scan(u.nextKey, u.endKey, false, func(key, value []byte) bool {
		if keys == unpinStepKeysMax || values == unpinStepValuesMax || u.valueBytes > unpinnedValueBytesMax {
			u.nextKey, isDone = bytes.Clone(key), false
			return false
		}

		keys++
		if span, ok := journal.ParsePointer(value); ok {
			values++
			u.valueBytes += int(span.Length)
			u.values[string(key)], fault = v.Get(key)
		}
		return fault == nil
	})
	if err := errors.Join(err, fault); err != nil || !isDone {
		return v, err
	}

	v.releaseFiles()
	return &unpinnedView{v.index, u.values}, nil
}

func (u *journalUnpinner) retainFiles(v *journaledView) error {
	index := v.index
	runs, err := v.kv.runs.TakeRuns(index.plain, &u.runs, unpinStepKeysMax)
	for _, run := range runs {
		if n := len(index.retained); n == 0 || index.retained[n-1] != run.File() {
			v.kv.journal.Retain(run.File())
			index.retained, index.release = append(index.retained, run.File()), v.kv.journal.Release
		}
	}
	return err
}

// unpinnedView is a view of the index, with the journal values that a journalUnpinner has copied.
type unpinnedView struct {
	store.View
	values map[string][]byte
}

func (v *unpinnedView) resolve(key, indexValue []byte) ([]byte, error) {
	if _, isPointer := journal.ParsePointer(indexValue); !isPointer {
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
