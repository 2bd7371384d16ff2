package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

// fakeProducer acknowledges records from its own goroutine. Each acknowledgment covers several
// records of one partition.
type fakeProducer struct {
	onAck func(partition, records int, err error)
	err   error // result reported for every record

	mu                      sync.Mutex
	stateChanged            sync.Cond
	unackedRecordPartitions []int // partition of each unacknowledged record, in append order
	inFlightCount           int
	maxInFlight             int
	closed                  bool
	ackLoopDone             sync.WaitGroup
}

func newFakeProducer(onAck func(partition, records int, err error), err error) *fakeProducer {
	f := &fakeProducer{onAck: onAck, err: err}
	f.stateChanged.L = &f.mu
	f.ackLoopDone.Go(f.runAckLoop)
	return f
}

func (f *fakeProducer) Append(_ context.Context, partition int, _ uint64, _ []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unackedRecordPartitions = append(f.unackedRecordPartitions, partition)
	f.inFlightCount++
	f.maxInFlight = max(f.maxInFlight, f.inFlightCount)
	f.stateChanged.Signal()
	return nil
}

func (f *fakeProducer) Close(context.Context) error {
	f.mu.Lock()
	f.closed = true
	f.stateChanged.Signal()
	f.mu.Unlock()
	f.ackLoopDone.Wait()
	return f.err
}

// runAckLoop repeatedly acknowledges a random number of the oldest records until the producer is
// closed.
func (f *fakeProducer) runAckLoop() {
	rng := rand.New(rand.NewPCG(3, 4))
	for {
		f.mu.Lock()
		for len(f.unackedRecordPartitions) == 0 && !f.closed {
			f.stateChanged.Wait()
		}

		if len(f.unackedRecordPartitions) == 0 {
			f.mu.Unlock()
			return
		}

		n := 0
		limit := 1 + rng.IntN(20)
		p := f.unackedRecordPartitions[0]
		for n < len(f.unackedRecordPartitions) && n < limit && f.unackedRecordPartitions[n] == p {
			n++
		}

		f.unackedRecordPartitions = f.unackedRecordPartitions[n:]
		// Decrement before calling onAck, which lets the generator append more records.
		f.inFlightCount -= n
		f.mu.Unlock()
		f.onAck(p, n, f.err)
	}
}

func newTestGenerator(window int, records uint64) *Generator {
	start := time.Now()
	return &Generator{
		payload:          NewPayload(7, 16),
		partitionCount:   5,
		recordLimit:      records,
		batchBytes:       1 << 20,
		timeSinceStart:   func() time.Duration { return time.Since(start) },
		onFailure:        func(error) {},
		inFlight:         newInFlightWindow(window, 5),
		stallTracker:     newStallTracker(5),
		latencyHistogram: newHistogram(),
	}
}

func TestGeneratorLimitsInFlightRecords(t *testing.T) {
	for _, size := range []int{1, 7, 64} {
		g := newTestGenerator(size, 5000)
		g.onFailure = func(err error) { t.Errorf("the generator reported %v, want no failures", err) }
		p := newFakeProducer(g.CompleteOldestRecords, nil)
		g.run(t.Context(), p)
		if p.maxInFlight > size || p.maxInFlight == 0 {
			t.Errorf("run() had a peak of %d records in flight, want 1 to the window size %d", p.maxInFlight, size)
		}

		if g.appendedRecordCount != 5000 || g.ackedRecordCount.Load() != 5000 ||
			g.latencyHistogram.sampleCount != 5000 || g.ackedBatchCount == 0 {
			t.Errorf("run() with window %d: %d appended, %d acknowledged, %d latency samples, %d batches, "+
				"want 5000 of the first three and at least 1 batch", size, g.appendedRecordCount,
				g.ackedRecordCount.Load(), g.latencyHistogram.sampleCount, g.ackedBatchCount)
		}
	}
}

func TestGeneratorTracksFailedRecords(t *testing.T) {
	g := newTestGenerator(8, 100)
	failures := 0
	g.onFailure = func(error) { failures++ }
	g.run(t.Context(), newFakeProducer(g.CompleteOldestRecords, errors.New("invalid batch")))
	if g.failedSequences.count() != 100 || g.ackedRecordCount.Load() != 0 || failures == 0 {
		t.Errorf("run() with a failing producer: %d records failed, %d acknowledged, %d onFailure calls, "+
			"want 100, 0 and at least 1", g.failedSequences.count(), g.ackedRecordCount.Load(), failures)
	}
}

func TestGeneratorCancelWithFullWindow(t *testing.T) {
	g := newTestGenerator(4, 0)
	ctx, cancel := context.WithCancel(t.Context())
	p := &neverAckProducer{windowFull: make(chan struct{}), appendsUntilWindowFull: 4}
	go func() {
		<-p.windowFull
		cancel()
	}()
	g.run(ctx, p)
	if g.appendedRecordCount != 4 || !p.closed {
		t.Errorf("canceled run() appended %d records, producer closed: %v, want 4 and true",
			g.appendedRecordCount, p.closed)
	}
}

// neverAckProducer never acknowledges anything.
type neverAckProducer struct {
	windowFull                          chan struct{}
	appendCount, appendsUntilWindowFull int
	closed                              bool
}

func (s *neverAckProducer) Append(context.Context, int, uint64, []byte) error {
	s.appendCount++
	if s.appendCount == s.appendsUntilWindowFull {
		close(s.windowFull)
	}
	return nil
}

func (s *neverAckProducer) Close(context.Context) error {
	s.closed = true
	return nil
}

func TestGeneratorFailsOnUnexpectedAck(t *testing.T) {
	g := newTestGenerator(4, 0)
	var failure error
	g.onFailure = func(err error) { failure = err }
	g.inFlight.add(2, 0, 0)
	g.CompleteOldestRecords(2, 2, nil)
	if failure == nil || g.ackedRecordCount.Load() != 0 {
		t.Errorf("completing 2 records with 1 in flight reported %v and acknowledged %d, want an error and 0",
			failure, g.ackedRecordCount.Load())
	}
}

func TestGeneratorFollowsTargetRate(t *testing.T) {
	g := newTestGenerator(4, 0)
	now := 10 * time.Second
	g.timeSinceStart = func() time.Duration { return now }
	g.recordIntervalNanos = float64(time.Second)
	g.startDelay = time.Second

	timer := time.NewTimer(0)
	defer timer.Stop()

	if !g.waitForScheduledTime(t.Context(), timer, 9) || g.maxScheduleLag != 0 {
		t.Errorf("waitForScheduledTime() for a record due now returned false or the wrong lag (%v), want true and 0s",
			g.maxScheduleLag)
	}

	if !g.waitForScheduledTime(t.Context(), timer, 6) || g.maxScheduleLag != 3*time.Second {
		t.Errorf(
			"waitForScheduledTime() for a record due 3s ago returned false or the wrong lag (%v), want true and 3s",
			g.maxScheduleLag)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if g.waitForScheduledTime(ctx, timer, 10) {
		t.Error("canceled waitForScheduledTime() for a future record = true, want false")
	}
}

func TestGeneratorRotatesPartitionPerBatch(t *testing.T) {
	g := newTestGenerator(400, 0)
	g.batchBytes = 160
	g.linger = time.Second
	visit := func(n int, now time.Duration) (visited []int) {
		for range n {
			g.choosePartition(now, 16)
			visited = append(visited, g.currentPartition)
		}
		return visited
	}

	if v := visit(20, 0); v[0] != v[9] || v[10] != v[19] || v[9] == v[10] {
		t.Errorf("choosePartition() chose %v, want a new partition after each batch of 10 records", v)
	}
	if a, b := visit(5, 0), visit(1, 2*time.Second); a[4] == b[0] {
		t.Errorf("choosePartition() chose %v, then %v after the linger expired, want a different partition", a, b)
	}
}

func TestWindowKeepsPartitionOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	w := newInFlightWindow(16, 3)
	var model [3][]uint64
	inFlight := 0
	seq := uint64(0)

	for range 10000 {
		if p := rng.IntN(3); rng.IntN(2) == 0 && inFlight < 16 {
			if only := w.add(p, seq, 0); only != (len(model[p]) == 0) {
				t.Fatalf("add() = %v with %d other records in flight on the partition, "+
					"want true exactly when there are none", only, len(model[p]))
			}
			model[p] = append(model[p], seq)
			inFlight++
			seq++
		} else {
			n := rng.IntN(5)
			var got []uint64
			taken, empty := w.removeOldest(p, n, func(s *inFlightSlot) { got = append(got, s.sequence) })
			if taken != min(n, len(model[p])) || taken != len(got) {
				t.Fatalf("removeOldest(%d) with %d in flight removed %d and visited %d, want %d",
					n, len(model[p]), taken, len(got), min(n, len(model[p])))
			}

			for i := range got {
				if got[i] != model[p][i] {
					t.Fatalf("removeOldest() removed sequences %v, want %v", got, model[p][:taken])
				}
			}

			model[p] = model[p][taken:]
			inFlight -= taken
			if empty != (len(model[p]) == 0) {
				t.Fatalf("removeOldest() = empty %v with %d records left, want %v", empty, len(model[p]), !empty)
			}
		}

		if w.isFull() != (inFlight == 16) {
			t.Fatalf("isFull() = %v with %d of 16 records in flight, want %v", w.isFull(), inFlight, inFlight == 16)
		}
	}
}

// syncAckProducer acknowledges synchronously from Append, once per 500 records of a partition.
type syncAckProducer struct {
	generator               *Generator
	unackedCountByPartition [5]int
}

func (n *syncAckProducer) Append(_ context.Context, partition int, _ uint64, _ []byte) error {
	n.unackedCountByPartition[partition]++
	if n.unackedCountByPartition[partition] == 500 {
		n.generator.CompleteOldestRecords(partition, 500, nil)
		n.unackedCountByPartition[partition] = 0
	}
	return nil
}

func (n *syncAckProducer) Close(context.Context) error { return errors.New("not all is acknowledged") }

// BenchmarkGenerator measures the load generator's own cost per record, without a cluster.
func BenchmarkGenerator(b *testing.B) {
	g := newTestGenerator(4096, uint64(b.N))
	b.ReportAllocs()
	g.run(b.Context(), &syncAckProducer{generator: g})
}
