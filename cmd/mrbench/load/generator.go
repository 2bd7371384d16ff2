package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	batchesPerWindowMin = 4 // a client spreads its window over at least this many batches
	// sleepMin is the shortest sleep of a rate-limited client. On waking, the client appends all
	// records that are due.
	sleepMin = time.Millisecond
)

// Producer is the client of the system under test. It reports the result of each record by calling
// the Generator's Acked or AckedOne method.
type Producer interface {
	// Append submits the record with the given sequence number to a partition. It may block, and
	// must not retain value. If it returns an error, the record was not accepted and no result is
	// reported for it.
	Append(ctx context.Context, partition int, sequence uint64, value []byte) error
	// Close waits until the result of every accepted record has been reported. It returns an error
	// if any record was lost.
	Close(ctx context.Context) error
}

// Generator is one client of the load. It appends from one goroutine and receives acknowledgments
// from others.
type Generator struct {
	id         int
	payload    *Payload
	partitions int
	records    uint64        // number of records to append; 0 means until stopped
	interval   float64       // nanoseconds between records; 0 means no rate limit
	startDelay time.Duration // delay of the first record, to stagger the clients
	batchBytes int           // most bytes sent to a partition before moving on
	linger     time.Duration // longest time on one partition; 0 means no limit
	clock      func() time.Duration
	onFailure  func(error) // called for every failure; the first ends the load
	window     *window
	stalls     *stallTracker // shared by all generators

	// These fields are written by the appending goroutine and read after it has ended.
	appended uint64 // records accepted, with sequence numbers 0 to appended-1
	maxLag   time.Duration

	partition, batchRecordsLeft, batchBytesLeft int
	batchDeadline                               time.Duration

	// These fields are written by Acked and AckedOne. Except for the atomic counter, they are read
	// only after the producer is closed.
	ackMu        sync.Mutex
	acknowledged atomic.Uint64
	batches      uint64
	latency      *histogram
	refused      Spans // sequence numbers of the records that failed
	failure      error // error of the first failed record
	lastAck      time.Duration
}

// run appends until ctx is done or all records are submitted, and then waits for the result of
// every record.
func (g *Generator) run(ctx context.Context, p Producer) {
	if err := g.generate(ctx, p); err != nil {
		g.onFailure(err)
	}
	// Wait for the records in flight even if ctx is done. The producer has its own timeout.
	if err := p.Close(context.WithoutCancel(ctx)); err != nil {
		g.onFailure(err)
	}
}

func (g *Generator) generate(ctx context.Context, p Producer) error {
	value := g.payload.Value()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for seq := uint64(0); g.records == 0 || seq < g.records; seq++ {
		if !g.waitToAppend(ctx, timer, seq) {
			return nil
		}
		now := g.clock()
		g.choosePartition(now, len(value))
		g.payload.Stamp(value, g.id, seq)
		if g.window.add(g.partition, seq, now) {
			g.stalls.startWaiting(g.partition, now)
		}
		if err := p.Append(ctx, g.partition, seq, value); err != nil {
			if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				return nil
			}
			return err
		}
		g.appended++
	}
	return nil
}

// waitToAppend blocks until the next record is due and the window has a free slot. It returns false
// if ctx is done first.
func (g *Generator) waitToAppend(ctx context.Context, timer *time.Timer, seq uint64) bool {
	select {
	case <-ctx.Done():
		return false
	default:
	}
	if g.interval > 0 && !g.waitUntilDue(ctx, timer, seq) {
		return false
	}
	for g.window.full() {
		select {
		case <-ctx.Done():
			return false
		case <-g.window.slotFreed:
		}
	}
	return true
}

// waitUntilDue sleeps until record seq is due and records the lag behind the schedule. It returns
// false if ctx is done first.
func (g *Generator) waitUntilDue(ctx context.Context, timer *time.Timer, seq uint64) bool {
	due := g.startDelay + time.Duration(float64(seq)*g.interval)
	for early := due - g.clock(); early > 0; early = due - g.clock() {
		timer.Reset(max(early, sleepMin))
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
	}
	g.maxLag = max(g.maxLag, g.clock()-due)
	return true
}

// choosePartition sets the partition for the next record. It moves to the next partition after one
// batch's worth of records.
func (g *Generator) choosePartition(now time.Duration, bytes int) {
	if g.batchRecordsLeft <= 0 || g.batchBytesLeft < bytes || g.linger > 0 && now >= g.batchDeadline {
		g.partition = (g.partition + 1) % g.partitions
		g.batchRecordsLeft = max(1, len(g.window.slots)/batchesPerWindowMin)
		g.batchBytesLeft, g.batchDeadline = max(g.batchBytes, bytes), now+g.linger
	}
	g.batchRecordsLeft--
	g.batchBytesLeft -= bytes
}

// Acked reports the result of a partition's oldest records in flight. It is for producers that
// complete the records of each partition in order.
func (g *Generator) Acked(partition, records int, err error) {
	g.recordResult(partition, records, err, func(visit func(*slot)) (int, bool) { return g.window.complete(partition, records, visit) })
}

// AckedOne reports the result of the record with the given sequence number. It is for producers
// that complete records in any order.
func (g *Generator) AckedOne(partition int, sequence uint64, err error) {
	g.recordResult(partition, 1, err, func(visit func(*slot)) (int, bool) { return g.window.completeOne(partition, sequence, visit) })
}

func (g *Generator) recordResult(partition, records int, err error, take func(visit func(*slot)) (taken int, empty bool)) {
	g.ackMu.Lock()
	defer g.ackMu.Unlock()
	now := g.clock()
	taken, empty := take(func(s *slot) {
		if err != nil {
			g.refused.add(s.sequence)
		} else {
			g.latency.record(now - s.start)
		}
	})
	g.lastAck = now
	if taken > 0 {
		g.stalls.acknowledged(partition, now, empty)
	}
	switch {
	case taken != records:
		g.onFailure(fmt.Errorf("the producer reported results for %d records of partition %d, but only %d records were in flight", records, partition, taken))
	case err != nil:
		g.failure = cmp.Or(g.failure, err)
		g.onFailure(err)
	default:
		g.batches++
		g.acknowledged.Add(uint64(taken))
	}
}

// Outcome describes the results of one client's records. Sequence numbers 0 to Appended-1 were
// submitted, and all except those in Refused were acknowledged.
type Outcome struct {
	Client   int
	Appended uint64
	Refused  Spans
}

// Spans is a set of sequence numbers, stored as ranges.
type Spans []struct{ From, To uint64 } // To is exclusive

func (s *Spans) add(sequence uint64) {
	if n := len(*s); n > 0 && (*s)[n-1].To == sequence {
		(*s)[n-1].To++
		return
	}
	*s = append(*s, struct{ From, To uint64 }{sequence, sequence + 1})
}

func (s Spans) count() (n uint64) {
	for _, span := range s {
		n += span.To - span.From
	}
	return n
}
