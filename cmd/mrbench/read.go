package main

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

// readResponseBytesMax limits the size of one read response. It is large to maximize read
// throughput.
const readResponseBytesMax = 4 << 20

// recordSink receives the records of each partition in order. It is called concurrently for
// different partitions.
type recordSink func(partition int, records []client.Record) error

// countingSink counts the records and bytes that are read, up to recordLimit. It forwards the
// records to nextSink.
type countingSink struct {
	records, bytes atomic.Uint64
	recordLimit    uint64     // maximum number of records; 0 means no limit
	nextSink       recordSink // receives the records after counting; may be nil
}

func (t *countingSink) consume(partition int, records []client.Record) error {
	n := t.records.Add(uint64(len(records)))
	if t.recordLimit > 0 && n > t.recordLimit {
		past := min(n-t.recordLimit, uint64(len(records)))
		records = records[:uint64(len(records))-past]
		t.records.Add(-past)
	}

	bytes := 0
	for i := range records {
		bytes += len(records[i].Value)
	}

	t.bytes.Add(uint64(bytes))
	if t.nextSink != nil {
		if err := t.nextSink(partition, records); err != nil {
			return err
		}
	}

	if t.recordLimit > 0 && n >= t.recordLimit {
		return errReadLimitReached
	}
	return nil
}

// readOffsetRanges reads an offset range from each partition, up to --clients partitions at a time.
func readOffsetRanges(ctx context.Context, c *client.Client, o *options, ranges []offsetRange, sink recordSink) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	var wg sync.WaitGroup
	var nextPartition atomic.Int64
	for range min(o.clientCount, len(ranges)) {
		wg.Go(func() {
			for p := int(nextPartition.Add(1)) - 1; p < len(ranges) &&
				ctx.Err() == nil; p = int(nextPartition.Add(1)) - 1 {
				if err := readOffsetRange(ctx, c, o, p, ranges[p], sink); err != nil {
					stop(err)
				}
			}
		})
	}

	wg.Wait()
	return context.Cause(ctx)
}

func readOffsetRange(
	ctx context.Context, c *client.Client, o *options, partition int, offsets offsetRange, sink recordSink,
) error {
	if offsets.from >= offsets.to {
		return nil
	}

	r, err := c.NewReader(ctx, o.topic, client.ReadConfig{
		Partition:     uint32(partition),
		From:          client.Offset(offsets.from),
		To:            client.Offset(offsets.to),
		EndMayMove:    true,
		ResponseBytes: readResponseBytesMax,
		RetryTimeout:  o.requestTimeout,
	})
	if err != nil {
		return err
	}

	var buf []client.Record
	for {
		buf, err = readAvailableRecords(ctx, r, buf[:0])
		if err != nil {
			break
		}
		if err = sink(partition, buf); err != nil {
			break
		}
	}

	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, r.Close())
}

// readAvailableRecords waits for the next record. It appends that record, and any others that the
// reader has already buffered, to buf.
func readAvailableRecords(ctx context.Context, r *client.Reader, buf []client.Record) ([]client.Record, error) {
	rec, err := r.Next(ctx)
	if err != nil {
		return buf, err
	}

	buf = append(buf, rec)
	for r.Buffered() > 0 {
		rec, err = r.Next(ctx)
		if err != nil {
			return buf, err
		}
		buf = append(buf, rec)
	}

	return buf, nil
}

// tailingConsumers consumes all partitions while the producers are still writing. The readers stop
// at the end offsets that waitUntilCaughtUp sets.
type tailingConsumers struct {
	wg     sync.WaitGroup
	ctx    context.Context // canceled when the first reader fails
	cancel context.CancelCauseFunc
	// endOffsetsKnownCtx is canceled once the producers have finished and endOffsets is final.
	endOffsetsKnownCtx     context.Context
	signalEndOffsetsKnown  context.CancelFunc
	endOffsets             []atomic.Int64
	lastRecordArrivalNanos atomic.Int64 // arrival time of the last record, relative to startedAt
	startedAt              time.Time
}

func startTailingConsumers(
	ctx context.Context, c *client.Client, o *options, ranges []offsetRange, sink recordSink,
) *tailingConsumers {
	f := &tailingConsumers{endOffsets: make([]atomic.Int64, len(ranges)), startedAt: time.Now()}
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	f.endOffsetsKnownCtx, f.signalEndOffsetsKnown = context.WithCancel(f.ctx)
	for p, b := range ranges {
		f.endOffsets[p].Store(math.MaxInt64)
		f.wg.Go(func() {
			if err := f.readPartition(c, o, p, b.to, sink); err != nil {
				f.cancel(err)
			}
		})
	}
	return f
}

func (f *tailingConsumers) readPartition(
	c *client.Client, o *options, partition int, nextOffset int64, sink recordSink,
) error {
	r, err := c.NewReader(f.ctx, o.topic, client.ReadConfig{
		Partition:     uint32(partition),
		From:          client.Offset(nextOffset),
		Follow:        true,
		ResponseBytes: readResponseBytesMax,
		RetryTimeout:  o.requestTimeout,
	})
	if err != nil {
		return err
	}

	var buf []client.Record
	for ctx := f.endOffsetsKnownCtx; err == nil && nextOffset < f.endOffsets[partition].Load(); {
		buf, err = readAvailableRecords(ctx, r, buf[:0])
		if err != nil && ctx == f.endOffsetsKnownCtx && f.ctx.Err() == nil && f.endOffsetsKnownCtx.Err() != nil {
			// waitUntilCaughtUp canceled the read to signal that the producers have finished and
			// f.endOffsets is final. This is not a failure, so keep reading up to the end offset.
			ctx, err = f.ctx, nil
		}

		if err == nil && len(buf) > 0 {
			nextOffset = buf[len(buf)-1].Offset + 1
			f.lastRecordArrivalNanos.Store(int64(time.Since(f.startedAt)))
			err = sink(partition, buf)
		}
	}

	return errors.Join(err, r.Close())
}

// waitUntilCaughtUp waits until each partition has been read to the end of its range in ranges. It
// returns the time between producersDoneAt and the arrival of the last record.
func (f *tailingConsumers) waitUntilCaughtUp(ranges []offsetRange, producersDoneAt time.Time) (time.Duration, error) {
	for p, b := range ranges {
		f.endOffsets[p].Store(b.to)
	}
	f.signalEndOffsetsKnown()
	f.wg.Wait()
	return max(time.Duration(f.lastRecordArrivalNanos.Load())-producersDoneAt.Sub(f.startedAt), 0), context.Cause(f.ctx)
}

// abort stops the readers immediately and waits for them.
func (f *tailingConsumers) abort(cause error) {
	f.cancel(cause)
	f.signalEndOffsetsKnown()
	f.wg.Wait()
}
