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
	batchesPerWindowMin = 4 // a batch holds at most a quarter of the client's in-flight window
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
	id            int
	payload       *Payload
	partitions    int
	recordLimit   uint64        // number of records to append; 0 means until stopped
	intervalNanos float64       // nanoseconds between records; 0 means no rate limit
	startDelay    time.Duration // delay of the first record, to stagger the clients
	batchBytes    int           // most bytes sent to one partition before switching to the next
	linger        time.Duration // longest time before switching partitions; 0 means no limit
	sinceStart    func() time.Duration
	onFailure     func(error) // called for every failure; the first call ends the load
	window        *inFlightWindow
	stalls        *stallTracker // shared by all generators

	// The appending goroutine writes the following fields. Other goroutines read them only after it
	// has ended.
	appendedRecords uint64 // records accepted, with sequence numbers 0 to appended-1
	maxScheduleLag  time.Duration

	partition, batchRecordsLeft, batchBytesLeft int
	batchDeadline                               time.Duration

	// Acked and AckedOne write the following fields. Except for the atomic counter, the fields
	// are read only after the producer is closed.
	ackMu           sync.Mutex
	ackedRecords    atomic.Uint64
	ackedBatches    uint64
	latency         *histogram
	failedSequences SequenceRanges // sequence numbers of the records that failed
	firstErr        error          // error of the first failed record
	lastAckAt       time.Duration
}

// run appends until ctx is done or all records are submitted, and then waits for the result of
// every record.
func (g *Generator) run(ctx context.Context, p Producer) {
	if err := g.appendRecords(ctx, p); err != nil {
		g.onFailure(err)
	}
	// Wait for the records in flight even if ctx is done. The producer has its own timeout.
	if err := p.Close(context.WithoutCancel(ctx)); err != nil {
		g.onFailure(err)
	}
}

func (g *Generator) appendRecords(ctx context.Context, p Producer) error {
	value := g.payload.Value()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for seq := uint64(0); g.recordLimit == 0 || seq < g.recordLimit; seq++ {
		if !g.waitToAppend(ctx, timer, seq) {
			return nil
		}
		now := g.sinceStart()
		g.choosePartition(now, len(value))
		g.payload.FillValue(value, g.id, seq)
		if g.window.add(g.partition, seq, now) {
			g.stalls.startWaiting(g.partition, now)
		}
		if err := p.Append(ctx, g.partition, seq, value); err != nil {
			if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				return nil
			}
			return err
		}
		g.appendedRecords++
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
	if g.intervalNanos > 0 && !g.waitUntilDue(ctx, timer, seq) {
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
	due := g.startDelay + time.Duration(float64(seq)*g.intervalNanos)
	for early := due - g.sinceStart(); early > 0; early = due - g.sinceStart() {
		timer.Reset(max(early, sleepMin))
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
	}
	g.maxScheduleLag = max(g.maxScheduleLag, g.sinceStart()-due)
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

// Acked records the result of the given number of a partition's oldest records in flight.
// Producers that complete each partition's records in order call it.
func (g *Generator) Acked(partition, records int, err error) {
	g.recordResult(partition, records, err, func(visit func(*inFlightSlot)) (int, bool) { return g.window.completeOldest(partition, records, visit) })
}

// AckedOne records the result of the record with the given sequence number. Producers that
// complete records in any order call it.
func (g *Generator) AckedOne(partition int, sequence uint64, err error) {
	g.recordResult(partition, 1, err, func(visit func(*inFlightSlot)) (int, bool) { return g.window.completeOne(partition, sequence, visit) })
}

func (g *Generator) recordResult(partition, records int, err error, take func(visit func(*inFlightSlot)) (taken int, empty bool)) {
	g.ackMu.Lock()
	defer g.ackMu.Unlock()
	now := g.sinceStart()
	taken, empty := take(func(s *inFlightSlot) {
		if err != nil {
			g.failedSequences.add(s.sequence)
		} else {
			g.latency.record(now - s.appendedAt)
		}
	})
	g.lastAckAt = now
	if taken > 0 {
		g.stalls.recordAck(partition, now, empty)
	}
	switch {
	case taken != records:
		g.onFailure(fmt.Errorf("the producer reported results for %d records of partition %d, but only %d records were in flight", records, partition, taken))
	case err != nil:
		g.firstErr = cmp.Or(g.firstErr, err)
		g.onFailure(err)
	default:
		g.ackedBatches++
		g.ackedRecords.Add(uint64(taken))
	}
}

// ClientOutcome describes the results of one client's records. Sequence numbers 0 to Appended-1
// were submitted, and all except those in Refused were acknowledged.
type ClientOutcome struct {
	Client   int
	Appended uint64
	Refused  SequenceRanges
}

// SequenceRanges is a set of sequence numbers, stored as ranges.
type SequenceRanges []struct{ From, To uint64 } // To is exclusive

func (s *SequenceRanges) add(sequence uint64) {
	if n := len(*s); n > 0 && (*s)[n-1].To == sequence {
		(*s)[n-1].To++
		return
	}
	*s = append(*s, struct{ From, To uint64 }{sequence, sequence + 1})
}

func (s SequenceRanges) count() (n uint64) {
	for _, span := range s {
		n += span.To - span.From
	}
	return n
}
