package engine

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

// IndexKeyCounts describes the index of a JournaledKV.
type IndexKeyCounts struct {
	Total int64
	// Rows counts the keys of RowKeySpace that are not sealed.
	Rows int64
	// Entries counts all log entries.
	Entries int64
	// InlineEntries counts the entries whose value is in the index, by Raft group.
	InlineEntries map[raftcore.GroupID]int64
}

// CountIndexKeys reads the whole index. It is for benchmarks and tests.
func (k *JournaledKV) CountIndexKeys() (c IndexKeyCounts, err error) {
	var layout sealedLayout
	c.InlineEntries = map[raftcore.GroupID]int64{}
	err = k.withIndexView(func(v store.View) error {
		err := v.Scan(nil, keySpaceEnd, false, func(key, value []byte) bool {
			c.Total++
			if layout.IsInline(string(layout.SeriesOf(key))) {
				c.Rows++
			}
			if isLogEntryKey(key) {
				c.Entries++
				if _, isPointer := journal.ParsePointer(value); !isPointer {
					g, _, _ := store.RaftGroupOfKey(key)
					c.InlineEntries[g]++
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
