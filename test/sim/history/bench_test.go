package history

import (
	"fmt"
	"testing"
)

func BenchmarkCheck(b *testing.B) {
	for _, n := range []int{10_000, 100_000, 1_000_000} {
		h := generateHistory(1, 8, n).h
		b.Run(fmt.Sprintf("ops=%d", n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := Check(h); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(h.Len())*float64(b.N)/b.Elapsed().Seconds(), "ops/s")
		})
	}
}

func BenchmarkPorcupine(b *testing.B) {
	for _, clients := range []int{8, 32} {
		h := generateHistory(1, clients, 20_000).h
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			var stats PorcupineStats
			for b.Loop() {
				var err error
				stats, err = CheckWithPorcupine(h, PorcupineLimits{})
				if err != nil {
					b.Fatal(err)
				}
			}

			b.ReportMetric(float64(h.Len())*float64(b.N)/b.Elapsed().Seconds(), "ops/s")
			b.ReportMetric(float64(stats.Windows), "windows")
			b.ReportMetric(float64(stats.UndecidedWindows), "undecided")
			b.ReportMetric(float64(stats.MostStepsPerWindow), "steps-max")
			b.ReportMetric(float64(stats.PeakConcurrentOps), "at-once-max")
		})
	}
}

// BenchmarkRecord measures recording one append of two records and its acknowledgement.
func BenchmarkRecord(b *testing.B) {
	b.ReportAllocs()
	h := new(History)
	at := int64(0)
	values := []uint64{1, 2}

	for b.Loop() {
		at++
		h.RecordAck(h.RecordAppend(at, 1, Producer{ID: 1}, values), at, at)
		if len(h.ops) == 1<<20 {
			h = new(History)
		}
	}
}
