package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

const (
	// copyBufferBytesMax limits the unacknowledged bytes. The limit is lower than the producer's
	// default, because a copy that stops must wait for all of them.
	copyBufferBytesMax = 8 << 20
	// pendingRecordsMax limits the records whose result the copy has not counted yet.
	pendingRecordsMax = 1 << 17
)

var errCopyInterrupted = errors.New("the copy was interrupted")

// copyCursor is an offset in the range with the given index in copyPlan.ranges.
type copyCursor struct {
	index  int
	offset int64
}

type pendingRecord struct {
	copyCursor
	ticket client.Ticket
}

// copyJob runs a copyPlan.
//
// One goroutine reads the ranges in order and passes the records to the producer. A second one
// collects the results in the same order. All selected records before the first failed one are
// therefore stored, and the copy can continue from there. If no record has failed, it can continue
// where the reading stopped.
type copyJob struct {
	options  *copyOptions
	plan     copyPlan
	selector *recordSelector  // nil without --filter
	producer *client.Producer // nil in a dry run
	limiter  *rate.Limiter
	pending  chan pendingRecord

	// The progress report reads these counters while the copy runs.
	copied, offsetsRead atomic.Int64

	// The reading goroutine owns these fields.
	next                        copyCursor
	filteredOut, deletedOffsets int64

	// The collecting goroutine owns these fields, except in a dry run.
	copiedByRange      []int64
	firstFailed        *copyCursor
	unknown, mayRepeat int64
	appendErr          error
}

// run returns a valid result also with an error.
func (j *copyJob) run(ctx context.Context, c *client.Client) (copyResult, error) {
	j.copiedByRange = make([]int64, len(j.plan.ranges))
	j.limiter = newRateLimiter(j.options.recordsPerSecond)

	stopProgress := j.startProgress()
	var err error
	if j.options.isDryRun {
		err = j.readRanges(ctx, c)
	} else {
		err = j.copyRanges(ctx, c)
	}
	stopProgress()

	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = errCopyInterrupted
	}
	return j.result(), cmp.Or(j.appendErr, err)
}

// checkFilterAhead applies the filter to all records first, so that a copy stores nothing unless its filter
// decides each of them.
func (j *copyJob) checkFilterAhead(ctx context.Context, c *client.Client) error {
	if j.options.isDryRun {
		return nil
	}

	options := *j.options
	options.isDryRun = true
	if _, err := (&copyJob{options: &options, plan: j.plan, selector: j.selector}).run(ctx, c); err != nil {
		return err
	}
	return j.selector.checkApplied(ctx, true)
}

func (j *copyJob) copyRanges(ctx context.Context, c *client.Client) (err error) {
	reading, stopReading := context.WithCancel(ctx)
	defer stopReading()

	opening, cancel := context.WithTimeout(ctx, j.options.Timeout)
	defer cancel()

	j.producer, err = c.NewProducer(opening, j.options.target, client.ProducerConfig{
		Linger:             appendLinger,
		BufferBytes:        copyBufferBytesMax,
		DeliveryTimeout:    j.options.Timeout,
		Compression:        j.options.compression,
		KeepZeroTimestamps: true,
		OnAck: func(ack client.Ack) {
			if ack.Err != nil {
				stopReading()
			}
		},
	})
	if err != nil {
		return err
	}

	// An interrupt must not abandon the records in flight, or their outcome would be unknown.
	// DeliveryTimeout limits the wait.
	draining := context.WithoutCancel(ctx)
	j.pending = make(chan pendingRecord, pendingRecordsMax)
	var collector sync.WaitGroup
	collector.Go(func() { j.collectResults(draining) })

	err = j.readRanges(reading, c)
	close(j.pending)
	closeErr := j.producer.Close(draining)
	collector.Wait()
	return cmp.Or(err, closeErr)
}

func (j *copyJob) readRanges(ctx context.Context, c *client.Client) error {
	var readers []*partitionReader
	defer func() { closeReaders(readers) }()

	for _, r := range j.plan.ranges {
		reader, err := newPartitionReader(c, j.plan.source, client.ReadConfig{
			Partition:    r.partition,
			From:         client.Offset(r.from),
			To:           client.Offset(r.to),
			EndMayMove:   r.endMayMove,
			RetryTimeout: j.options.Timeout,
		})
		if err != nil {
			return err
		}

		reader.SkipTruncated(func(first, next int64) {
			next = min(next, r.to)
			if first < next {
				warnOfRetentionGap(j.options.Stderr, j.options.topic, r.partition, first, next)
				j.deletedOffsets += next - first
				j.advanceTo(next)
			}
		})
		readers = append(readers, reader)
	}

	return readInOrder(ctx, readers, func(ctx context.Context, i int) (isDone bool, err error) {
		return false, j.readRange(ctx, i, readers[i])
	})
}

func (j *copyJob) readRange(ctx context.Context, index int, reader *partitionReader) error {
	r := j.plan.ranges[index]
	j.next = copyCursor{index, r.from}
	for {
		record, err := reader.Next(ctx)
		if errors.Is(err, io.EOF) {
			j.advanceTo(r.to)
			j.next = copyCursor{index: index + 1}
			return nil
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}

		if err := j.copyIfSelected(ctx, r.partition, &record); err != nil {
			return err
		}
		j.advanceTo(record.Offset + 1)
	}
}

func (j *copyJob) advanceTo(offset int64) {
	if offset > j.next.offset {
		j.offsetsRead.Add(offset - j.next.offset)
		j.next.offset = offset
	}
}

func (j *copyJob) copyIfSelected(ctx context.Context, partition uint32, record *client.Record) error {
	if j.selector != nil {
		isSelected, err := j.selector.selects(ctx, partition, record)
		if err != nil {
			return err
		}
		if !isSelected {
			j.filteredOut++
			return nil
		}
	}

	at := copyCursor{j.next.index, record.Offset}
	if err := j.plan.checkRecord(record); err != nil {
		return j.recordError(at, err)
	}
	if j.options.isDryRun {
		j.countCopied(at)
		return nil
	}

	if j.options.recordsPerSecond > 0 {
		if err := j.limiter.Wait(ctx); err != nil {
			return err
		}
	}

	target := client.AnyPartition
	if j.options.keepsPartition {
		target = int(partition)
	}

	ticket, err := j.producer.Append(ctx, target, *record)
	if err != nil {
		return j.recordError(at, err)
	}

	j.pending <- pendingRecord{at, ticket}
	return nil
}

func (j *copyJob) recordError(at copyCursor, err error) error {
	return fmt.Errorf("the copy stopped at offset %d of %s/%d: %w",
		at.offset, j.options.topic, j.plan.ranges[at.index].partition, err)
}

func (j *copyJob) countCopied(at copyCursor) {
	j.copiedByRange[at.index]++
	j.copied.Add(1)
}

func (j *copyJob) collectResults(ctx context.Context) {
	for record := range j.pending {
		_, err := record.ticket.Wait(ctx)
		if err == nil {
			j.countCopied(record.copyCursor)
			if j.firstFailed != nil {
				j.mayRepeat++
			}
			continue
		}

		if errors.Is(err, client.OutcomeUnknown) {
			j.unknown++
			j.mayRepeat++
		}
		if j.firstFailed == nil {
			j.firstFailed = new(record.copyCursor)
		}
		if errorTakesPrecedence(err, j.appendErr) {
			j.appendErr = j.recordError(*j.firstFailed, err)
		}
	}
}

func (j *copyJob) startProgress() (stop func()) {
	var offsets int64
	for _, r := range j.plan.ranges {
		offsets += r.to - r.from
	}

	verb := "copied"
	if j.options.isDryRun {
		verb = "counted"
	}

	startedAt := time.Now()
	return cli.RunPeriodically(cli.ProgressInterval, func() {
		copied := j.copied.Load()
		percent := min(100, 100*float64(j.offsetsRead.Load())/float64(max(offsets, 1)))
		fmt.Fprintf(j.options.Stderr, "%d records %s, %.0f/s, %d%% of the range read\n",
			copied, verb, float64(copied)/time.Since(startedAt).Seconds(), int(percent))
	})
}

func (j *copyJob) result() copyResult {
	result := copyResult{
		Source:         j.options.topic,
		Target:         j.options.target,
		IsDryRun:       j.options.isDryRun,
		Copied:         j.copied.Load(),
		Unknown:        j.unknown,
		FilteredOut:    j.filteredOut,
		DeletedOffsets: j.deletedOffsets,
		Partitions:     []partitionCopy{},
		Remaining:      []string{},
		MayRepeat:      j.mayRepeat,
	}

	resume := cmp.Or(j.firstFailed, &j.next)
	for i, r := range j.plan.ranges {
		result.Partitions = append(result.Partitions, partitionCopy{r.partition, r.from, r.to, j.copiedByRange[i]})
		if i == resume.index {
			r.from = max(r.from, resume.offset)
		}
		if i >= resume.index && (r.from < r.to || r.endMayMove) {
			result.Remaining = append(result.Remaining, r.String())
		}
	}
	return result
}
