package main

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ledger tracks the records that all members have read.
type ledger struct {
	mu     sync.Mutex
	next   []int64 // first unread offset of each partition
	delays []time.Duration
	twice  int
	grew   chan struct{} // closed and replaced after each read
}

func newLedger(partitions int) *ledger {
	return &ledger{next: make([]int64, partitions), grew: make(chan struct{})}
}

func (l *ledger) read(records []*kgo.Record) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		if r.Offset < l.next[r.Partition] {
			l.twice++
			continue
		}
		l.next[r.Partition] = r.Offset + 1
		l.delays = append(l.delays, now.Sub(madeAt(r)))
	}
	close(l.grew)
	l.grew = make(chan struct{})
}

// awaitNewRecords waits until new records have been read from at least this many partitions.
func (l *ledger) awaitNewRecords(ctx context.Context, partitions int) error {
	l.mu.Lock()
	begun := slices.Clone(l.next)
	l.mu.Unlock()
	for {
		l.mu.Lock()
		read, grew := 0, l.grew
		for p, next := range l.next {
			if next > begun[p] {
				read++
			}
		}
		l.mu.Unlock()
		if read >= partitions {
			return nil
		}
		select {
		case <-grew:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// figures is the JSON report. The latencies cover the records read since the ledger was last
// cleared.
type figures struct {
	FirstMS   float64 `json:"first_record_ms"`
	RestartS  float64 `json:"restart_s"`
	Records   int     `json:"records"`
	DelayP50  float64 `json:"delay_p50_ms"`
	DelayP99  float64 `json:"delay_p99_ms"`
	DelayMax  float64 `json:"delay_max_ms"`
	ReadTwice int     `json:"read_twice"`
}

func (l *ledger) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delays, l.twice = nil, 0
}

func (l *ledger) fill(f *figures) {
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(l.delays)
	at := func(share float64) float64 { return millis(l.delays[int(share*float64(len(l.delays)-1))]) }
	f.Records, f.ReadTwice = len(l.delays), l.twice
	f.DelayP50, f.DelayP99, f.DelayMax = at(0.5), at(0.99), at(1)
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
