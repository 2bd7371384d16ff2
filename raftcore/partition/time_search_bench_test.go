package partition

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// BenchmarkTimeSearchMillionRows measures a timestamp search that matches near the end of a large
// partition.
func BenchmarkTimeSearchMillionRows(b *testing.B) {
	const rows = 1 << 20
	w := newFixtureWithConfig(b, Limits{}, raftcore.Version4)
	stored := new(store.Batch)
	for i := range int64(rows) {
		e := raftcore.Entry{Time: i, Version: w.clusterVersion, Payloads: [][]byte{batchWithTimestamps(i)}}
		w.machine.Apply(raftcore.Position{Index: raftcore.Index(i + 2), Term: 1}, &e, stored)
		if i == rows-2 {
			w.raftEntryData[raftcore.Index(i+2)] = e.AppendTo(nil)
		}
	}

	if err := w.kv.Commit(stored, true); err != nil {
		b.Fatal(err)
	}

	v := w.newStoreView()
	for b.Loop() {
		got, ok, err := FindByTimestamp(v, testKeyPrefix, w.readRaftEntry, nil, rows-2)
		if err != nil || !ok || got.Offset != rows-2 {
			b.Fatalf("FindByTimestamp(%d) = %+v, %v, %v, want offset %d", rows-2, got, ok, err, rows-2)
		}
	}
}
