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
	// inFlightBatchesMin limits the records in one batch to 1/inFlightBatchesMin of a client's
	// limit on records in flight (its window).
	inFlightBatchesMin = 4
	// rateLimitSleepMin is the shortest sleep of a rate-limited client. On waking, the client
	// appends all records that are due.
	rateLimitSleepMin = time.Millisecond
)

// Producer sends records to the system under test. It reports the result of each record by calling
// the Generator's CompleteOldestRecords method.
type Producer interface {
	// Append submits the record with the given sequence number to a partition. It may block, and
	// must not retain value. If it returns an error, the record was not accepted and no result is
	// reported for it.
	Append(ctx context.Context, partition int, sequence uint64, value []byte) error
	// Close waits until the result of every accepted record has been reported. It returns an error
	// if any record was lost.
	Close(ctx context.Context) error
}

// Generator is one simulated client of the benchmark. It appends records from one goroutine and
// receives acknowledgments from other goroutines.
type Generator struct {
	id                  int
	payload             *Payload
	partitionCount      int
	recordLimit         uint64  // number of records to append; 0 means until stopped
	recordIntervalNanos float64 // nanoseconds between records; 0 means no rate limit
	// startDelay is the delay before the first record, so that clients do not all start together.
	startDelay     time.Duration
	batchBytes     int           // maximum bytes sent to one partition before switching to the next
	linger         time.Duration // longest time before switching partitions; 0 means no limit
	timeSinceStart func() time.Duration
	onFailure      func(error) // called for every failure; the first call ends the benchmark
	inFlight       *inFlightWindow
	stallTracker   *stallTracker // shared by all generators

	// Only the goroutine that appends the records writes the following fields. Other goroutines
	// read them only after that goroutine has exited.
	appendedRecordCount uint64 // records accepted by the producer; also the next sequence number
	maxScheduleLag      time.Duration

	currentPartition, batchRecordsLeft, batchBytesLeft int
	lingerDeadline                                     time.Duration

	// CompleteOldestRecords writes the following fields. Except for the atomic
	// ackedRecordCount, the fields are read only after the producer is closed.
	ackMu            sync.Mutex
	ackedRecordCount atomic.Uint64
	ackedBatchCount  uint64
	latencyHistogram *histogram
	failedSequences  SequenceRanges // sequence numbers of the records that failed
	firstErr         error          // error of the first failed record
	lastAckAt        time.Duration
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
	value := g.payload.NewValueBuffer()
	timer := time.NewTimer(0)
	defer timer.Stop()

	for seq := uint64(0); g.recordLimit == 0 || seq < g.recordLimit; seq++ {
		if !g.waitUntilAppendAllowed(ctx, timer, seq) {
			return nil
		}

		now := g.timeSinceStart()
		g.choosePartition(now, len(value))
		g.payload.FillValue(value, g.id, seq)
		if g.inFlight.add(g.currentPartition, seq, now) {
			g.stallTracker.startWaitingForAck(g.currentPartition, now)
		}

		if err := p.Append(ctx, g.currentPartition, seq, value); err != nil {
			if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
				return nil
			}
			return err
		}

		g.appendedRecordCount++
	}

	return nil
}

// waitUntilAppendAllowed blocks until the rate limit and the limit on in-flight records both allow
// another record. It returns false if ctx is done first.
func (g *Generator) waitUntilAppendAllowed(ctx context.Context, timer *time.Timer, seq uint64) bool {
	select {
	case <-ctx.Done():
		return false
	default:
	}

	if g.recordIntervalNanos > 0 && !g.waitForScheduledTime(ctx, timer, seq) {
		return false
	}

	for g.inFlight.isFull() {
		select {
		case <-ctx.Done():
			return false
		case <-g.inFlight.slotFreed:
		}
	}

	return true
}

// waitForScheduledTime sleeps until the time at which the target rate schedules record seq. If that
// time has passed, it updates maxScheduleLag. It returns false if ctx is done first.
func (g *Generator) waitForScheduledTime(ctx context.Context, timer *time.Timer, seq uint64) bool {
	due := g.startDelay + time.Duration(float64(seq)*g.recordIntervalNanos)
	for early := due - g.timeSinceStart(); early > 0; early = due - g.timeSinceStart() {
		timer.Reset(max(early, rateLimitSleepMin))
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
	}

	g.maxScheduleLag = max(g.maxScheduleLag, g.timeSinceStart()-due)
	return true
}

// choosePartition sets the partition for the next record. It moves to the next partition after one
// batch's worth of records.
func (g *Generator) choosePartition(now time.Duration, bytes int) {
	if g.batchRecordsLeft <= 0 || g.batchBytesLeft < bytes || g.linger > 0 && now >= g.lingerDeadline {
		g.currentPartition = (g.currentPartition + 1) % g.partitionCount
		g.batchRecordsLeft = max(1, len(g.inFlight.slots)/inFlightBatchesMin)
		g.batchBytesLeft = max(g.batchBytes, bytes)
		g.lingerDeadline = now + g.linger
	}
	g.batchRecordsLeft--
	g.batchBytesLeft -= bytes
}

// CompleteOldestRecords reports err as the result of the given number of in-flight records of a
// partition, starting with the oldest.
func (g *Generator) CompleteOldestRecords(partition, records int, err error) {
	g.ackMu.Lock()
	defer g.ackMu.Unlock()

	now := g.timeSinceStart()
	removed, queueEmpty := g.inFlight.removeOldest(partition, records, func(s *inFlightSlot) {
		if err != nil {
			g.failedSequences.add(s.sequence)
		} else {
			g.latencyHistogram.record(now - s.appendedAt)
		}
	})

	g.lastAckAt = now
	if removed > 0 {
		g.stallTracker.recordAck(partition, now, queueEmpty)
	}

	switch {
	case removed != records:
		g.onFailure(fmt.Errorf(
			"the producer reported results for %d records of partition %d, but only %d records were in flight",
			records, partition, removed))
	case err != nil:
		g.firstErr = cmp.Or(g.firstErr, err)
		g.onFailure(err)
	default:
		g.ackedBatchCount++
		g.ackedRecordCount.Add(uint64(removed))
	}
}

// ClientOutcome describes what happened to one client's records. The client submitted sequence
// numbers 0 to AppendedRecords-1. All of them were acknowledged, except those in FailedSequences.
type ClientOutcome struct {
	ClientID        int
	AppendedRecords uint64
	FailedSequences SequenceRanges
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
