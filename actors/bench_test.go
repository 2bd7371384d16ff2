package actors

import (
	"fmt"
	"testing"
	"time"
)

// BenchmarkAppend measures the cost of an append in the leader's Replica and LogWriter, with an
// in-memory log and two followers that acknowledge immediately. The untimed variant disables
// duration metrics.
func BenchmarkAppend(b *testing.B) {
	epoch := time.Now()
	for name, clock := range map[string]func() int64{
		"untimed": nil,
		"timed":   func() int64 { return int64(time.Since(epoch)) },
	} {
		for _, batch := range []int{1, 100} {
			b.Run(fmt.Sprintf("%s/%d-per-turn", name, batch), func(b *testing.B) {
				r := newFixture(b, nil)
				r.counters.Nanos = clock
				r.electAsLeader()
				ms := make([]any, batch)
				b.ReportAllocs()

				for i := 0; b.Loop(); i++ {
					since := r.counters.nowNanos()
					for j := range ms {
						ms[j] = &Propose{
							Payload:         []byte("a record batch"),
							Reply:           discardReply{},
							AdmittedAtNanos: since,
						}
					}
					r.tickAndAckAll(0, ms...)
				}

				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*batch), "ns/append")
			})
		}
	}
}

type discardReply struct{}

func (discardReply) OnProposalResult(ProposeResult) {}
