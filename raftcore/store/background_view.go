package store

import (
	"bytes"
	"iter"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// readAheadKeysMax limits the index keys that one cache miss examines for values to read ahead.
const readAheadKeysMax = 512

// Viewer is the read-only part of a KV.
type Viewer interface {
	View() (View, error)
}

// BackgroundView returns a view whose uncached journal reads wait for the node's disk budget, and
// whose forward scans read ahead. Do not read from it in a replica's actor, or under a lock that
// writes need.
func BackgroundView(kv Viewer, p diskbudget.Priority) (View, error) {
	v, err := kv.View()
	if journaled, ok := v.(*journaledView); ok && err == nil {
		journaled.budgeted = journaled.kv.journal.NewBudgetedReader(journaled.kv.budget, p)
	}
	return v, err
}

// spansBetween lists the journal values of the keys in (after, hi). A nil hi lists none.
func (v *journaledView) spansBetween(after, hi []byte) iter.Seq[journal.ValueSpan] {
	return func(yield func(journal.ValueSpan) bool) {
		if bytes.Compare(after, hi) >= 0 {
			return
		}

		keys := 0
		// The list is only a hint, and reading the keys reports any error.
		_ = v.index.Scan(append(bytes.Clone(after), 0), hi, false, func(_, value []byte) bool {
			keys++
			s, ok := journal.ParsePointer(value)
			return (!ok || yield(s)) && keys < readAheadKeysMax
		})
	}
}
