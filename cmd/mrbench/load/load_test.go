package load

import (
	"context"
	"errors"
	"io"
	"math"
	"strings"
	"testing"
)

func TestLoadEndsAtInputEOF(t *testing.T) {
	l := New(Config{Partitions: 5, Clients: 1, InFlightRecordsMax: 10, BatchBytes: 1 << 20}, NewPayload(7, 16))
	g := l.Clients()[0]
	r, w := io.Pipe()
	go func() {
		for g.ackedRecordCount.Load() == 0 {
			if _, err := w.Write([]byte("go on\n")); err != nil {
				t.Error(err)
			}
		}
		_ = w.Close() // closing a pipe never fails
	}()

	var progress strings.Builder
	res := l.Run(t.Context(), []Producer{newFakeProducer(g.CompleteOldestRecords, nil)}, 0, r, &progress)
	if res.Err != nil || res.AckedRecords == 0 || res.AckedRecords != g.appendedRecordCount {
		t.Errorf("Run() until input EOF = %+v, want no error and all %d appended records (at least 1) acknowledged",
			res, g.appendedRecordCount)
	}
}

func TestLoadSumsResultsOfAllClients(t *testing.T) {
	l := New(Config{Partitions: 5, Clients: 3, InFlightRecordsMax: 30, TotalRecords: 1000, BatchBytes: 1 << 20},
		NewPayload(7, 16))
	var producers []Producer
	for _, g := range l.Clients() {
		producers = append(producers, newFakeProducer(g.CompleteOldestRecords, nil))
	}

	res := l.Run(t.Context(), producers, 0, nil, io.Discard)
	f := res.Stats(16)
	if res.Err != nil || f.Records != 1000 || f.FailedRecords != 0 || f.RecordsPerS <= 0 ||
		math.Abs(f.MBPerS/f.RecordsPerS-16e-6) > 1e-12 || f.LatencyMillis.Max < f.LatencyMillis.P50 {
		t.Errorf("Run() = stats %+v, %v, want 1000 records, no failures, and consistent rates and latencies",
			f, res.Err)
	}

	appended := uint64(0)
	for i, o := range l.ClientOutcomes() {
		appended += o.AppendedRecords
		if o.ClientID != i || o.FailedSequences != nil {
			t.Errorf("ClientOutcomes()[%d] = %+v, want that client ID and no failed sequences", i, o)
		}
	}

	if appended != 1000 {
		t.Errorf("ClientOutcomes() sums to %d appended records, want 1000", appended)
	}
}

// failOnCloseProducer reports a failed record from Close, after the benchmark has already ended.
type failOnCloseProducer struct {
	neverAckProducer
	generator *Generator
}

var errFailedOnClose = errors.New("late")

func (p *failOnCloseProducer) Close(context.Context) error {
	p.generator.CompleteOldestRecords(p.generator.currentPartition, 1, errFailedOnClose)
	return nil
}

func TestLoadReportsFailureDuringClose(t *testing.T) {
	l := New(Config{Partitions: 1, Clients: 1, InFlightRecordsMax: 1, BatchBytes: 1}, NewPayload(7, 16))
	p := &failOnCloseProducer{
		neverAckProducer{windowFull: make(chan struct{}), appendsUntilWindowFull: 1},
		l.Clients()[0],
	}
	r, w := io.Pipe()
	go func() {
		<-p.windowFull
		_ = w.Close() // closing a pipe never fails
	}()

	res := l.Run(t.Context(), []Producer{p}, 0, r, io.Discard)
	if res.FailedRecords != 1 || !errors.Is(res.Err, errFailedOnClose) {
		t.Errorf("Run() = %d failed records, %v, want 1 and errFailedOnClose", res.FailedRecords, res.Err)
	}
}
