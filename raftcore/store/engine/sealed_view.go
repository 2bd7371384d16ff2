package engine

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// indexView is a view of the index in which each sealed value appears under its own key, as before
// it was sealed. The code above it therefore need not know about runs.
type indexView struct {
	plain store.View
	runs  runindex.Reader
	// retained lists the sealed files that stay readable without a pin.
	retained []uint32
	release  func(file uint32)
}

var _ store.FirstOrLastKeyFinder = (*indexView)(nil)

func (k *JournaledKV) newIndexView() (*indexView, error) {
	plain, err := k.index.View()
	if err != nil {
		return nil, err
	}
	return &indexView{plain: plain, runs: runindex.Reader{Index: k.runs, Plain: plain}}, nil
}

// Get implements View.
func (v *indexView) Get(key []byte) ([]byte, error) {
	value, err := v.plain.Get(key)
	if !errors.Is(err, store.ErrNotFound) {
		return value, err
	}

	value, found, err := v.runs.Get(key)
	if err == nil && !found {
		return nil, store.ErrNotFound
	}
	return value, err
}

// Scan implements View.
func (v *indexView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	return v.runs.Scan(lo, hi, reverse, f)
}

// FirstOrLastKey implements FirstOrLastKeyFinder.
func (v *indexView) FirstOrLastKey(lo, hi []byte, reverse bool) ([]byte, error) {
	return v.runs.FirstOrLastKey(runindex.Range{Lo: lo, Hi: hi}, reverse, func(r runindex.Range) ([]byte, error) {
		return store.FindFirstOrLastKey(v.plain, r.Lo, r.Hi, reverse)
	})
}

// Close implements View.
func (v *indexView) Close() error {
	for _, file := range v.retained {
		v.release(file)
	}

	v.retained = nil
	return v.plain.Close()
}
