package restarts

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// readTracker tracks the records that the members of the consumer group have read.
type readTracker struct {
	mu               sync.Mutex
	nextOffsets      []int64 // first unread offset of each partition
	latencies        []time.Duration
	duplicateCount   int
	newRecordsSignal chan struct{} // closed and replaced after each read
}

func newReadTracker(partitions int) *readTracker {
	return &readTracker{nextOffsets: make([]int64, partitions), newRecordsSignal: make(chan struct{})}
}

func (l *readTracker) noteRecordsRead(records []*kgo.Record) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, r := range records {
		if r.Offset < l.nextOffsets[r.Partition] {
			l.duplicateCount++
			continue
		}
		l.nextOffsets[r.Partition] = r.Offset + 1
		l.latencies = append(l.latencies, now.Sub(recordCreationTime(r)))
	}

	close(l.newRecordsSignal)
	l.newRecordsSignal = make(chan struct{})
}

// awaitNewRecords waits until new records have been read from at least this many partitions.
func (l *readTracker) awaitNewRecords(ctx context.Context, partitions int) error {
	l.mu.Lock()
	begun := slices.Clone(l.nextOffsets)
	l.mu.Unlock()

	for {
		l.mu.Lock()
		read := 0
		recordsRead := l.newRecordsSignal
		for p, next := range l.nextOffsets {
			if next > begun[p] {
				read++
			}
		}
		l.mu.Unlock()

		if read >= partitions {
			return nil
		}

		select {
		case <-recordsRead:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// restartReport is one run's result. The latencies cover the records read during the rolling
// restart.
type restartReport struct {
	FirstRecordMillis float64
	RestartSeconds    float64
	Records           int
	LatencyP50Millis  float64
	LatencyP99Millis  float64
	LatencyMaxMillis  float64
	DuplicateRecords  int
}

func (l *readTracker) resetStats() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latencies = nil
	l.duplicateCount = 0
}

func (l *readTracker) fillReport(f *restartReport) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.latencies) == 0 { // The measurement was canceled or has timed out.
		return
	}

	slices.Sort(l.latencies)
	at := func(share float64) float64 { return millis(l.latencies[int(share*float64(len(l.latencies)-1))]) }
	f.Records = len(l.latencies)
	f.DuplicateRecords = l.duplicateCount
	f.LatencyP50Millis, f.LatencyP99Millis, f.LatencyMaxMillis = at(0.5), at(0.99), at(1)
}

func millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
