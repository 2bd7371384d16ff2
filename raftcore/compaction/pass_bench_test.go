package compaction

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// BenchmarkPass measures a compaction pass over a million new records with random keys from a set
// of a million. The reported throughput counts the bytes of the new records.
func BenchmarkPass(b *testing.B) {
	const keys, batchRecords = 1_000_000, 1000
	f := newFixture(b, Limits{})
	rng := rand.New(rand.NewPCG(1, 1))
	value := make([]byte, 92)
	update := func() {
		records := make([]recordbatch.Record, batchRecords)
		for range keys / batchRecords {
			for i := range records {
				records[i] = recordbatch.Record{Key: fmt.Appendf(nil, "%08d", rng.IntN(keys)), Value: value}
			}
			f.appendAndApplyEntry(must(recordbatch.Encode(nil, recordbatch.None, records)))
		}
	}

	update()
	for b.Loop() {
		b.StopTimer()
		update()
		b.SetBytes(f.machine.Summary().RowBytes)
		b.StartTimer()
		f.compact(compactImmediatelyPolicy)
	}
}
