package store

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// IndexKeyCounts describes the index of a JournaledKV.
type IndexKeyCounts struct {
	Total int64
	// Rows counts the keys of RowKeySpace that are not sealed.
	Rows int64
	// Entries counts all log entries, and InlineEntries those whose value is in the index.
	Entries, InlineEntries int64
}

// CountIndexKeys reads the whole index. It is for benchmarks and tests.
func (k *JournaledKV) CountIndexKeys() (c IndexKeyCounts, err error) {
	var layout sealedLayout
	err = k.withIndexView(func(v View) error {
		err := v.Scan(nil, keySpaceEnd, false, func(key, value []byte) bool {
			c.Total++
			if layout.IsInline(string(layout.SeriesOf(key))) {
				c.Rows++
			}
			if isLogEntryKey(key) {
				c.Entries++
				if _, isPointer := journal.ParsePointer(value); !isPointer {
					c.InlineEntries++
				}
			}
			return true
		})

		return errors.Join(err, k.runs.EachRun(v, runindex.Range{Hi: keySpaceEnd}, false, func(r runindex.Run) bool {
			if !layout.IsInline(r.Series) {
				c.Entries += int64(r.Last - r.First + 1)
			}
			return true
		}))
	})
	return c, err
}
