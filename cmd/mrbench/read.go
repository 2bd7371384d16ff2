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

// readCounter is a recordSink that counts records and bytes, up to a limit, and forwards the
// records to nextSink.
type readCounter struct {
	records, bytes atomic.Uint64
	recordLimit    uint64     // maximum number of records; 0 means no limit
	nextSink       recordSink // receives the records after counting; may be nil
}

func (t *readCounter) consume(partition int, records []client.Record) error {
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
		return errReadEnough
	}
	return nil
}

// readRanges reads an offset range from each partition, up to --clients partitions at a time.
func readRanges(ctx context.Context, c *client.Client, o *options, ranges []offsetRange, to recordSink) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var wg sync.WaitGroup
	var nextPartition atomic.Int64
	for range min(o.clients, len(ranges)) {
		wg.Go(func() {
			for p := int(nextPartition.Add(1)) - 1; p < len(ranges) && ctx.Err() == nil; p = int(nextPartition.Add(1)) - 1 {
				if err := readRange(ctx, c, o, p, ranges[p], to); err != nil {
					stop(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

func readRange(ctx context.Context, c *client.Client, o *options, partition int, b offsetRange, to recordSink) error {
	if b.from >= b.to {
		return nil
	}
	r, err := c.NewReader(ctx, o.topic, client.ReadConfig{Partition: uint32(partition), From: client.Offset(b.from), To: client.Offset(b.to),
		ResponseBytes: readResponseBytesMax, RetryTimeout: o.timeout})
	if err != nil {
		return err
	}
	var buf []client.Record
	for {
		if buf, err = nextRecords(ctx, r, buf[:0]); err != nil {
			break
		}
		if err = to(partition, buf); err != nil {
			break
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, r.Close())
}

// nextRecords waits for one record and appends it, and all other buffered records, to buf.
func nextRecords(ctx context.Context, r *client.Reader, buf []client.Record) ([]client.Record, error) {
	rec, err := r.Next(ctx)
	if err != nil {
		return buf, err
	}
	buf = append(buf, rec)
	for r.Buffered() > 0 {
		if rec, err = r.Next(ctx); err != nil {
			return buf, err
		}
		buf = append(buf, rec)
	}
	return buf, nil
}

// tailReaders consumes all partitions while they are being written, until finish sets the end
// offsets.
type tailReaders struct {
	wg              sync.WaitGroup
	ctx             context.Context // canceled when the first reader fails
	cancel          context.CancelCauseFunc
	endsKnown       context.Context // canceled when the end offsets are set
	signalEndsKnown context.CancelFunc
	endOffsets      []atomic.Int64
	lastRecordAt    atomic.Int64 // arrival time of the last record, in nanoseconds after startedAt
	startedAt       time.Time
}

func startTailReaders(ctx context.Context, c *client.Client, o *options, ranges []offsetRange, to recordSink) *tailReaders {
	f := &tailReaders{endOffsets: make([]atomic.Int64, len(ranges)), startedAt: time.Now()}
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	f.endsKnown, f.signalEndsKnown = context.WithCancel(f.ctx)
	for p, b := range ranges {
		f.endOffsets[p].Store(math.MaxInt64)
		f.wg.Go(func() {
			if err := f.readPartition(c, o, p, b.to, to); err != nil {
				f.cancel(err)
			}
		})
	}
	return f
}

func (f *tailReaders) readPartition(c *client.Client, o *options, partition int, from int64, to recordSink) error {
	r, err := c.NewReader(f.ctx, o.topic, client.ReadConfig{Partition: uint32(partition), From: client.Offset(from), Follow: true,
		ResponseBytes: readResponseBytesMax, RetryTimeout: o.timeout})
	if err != nil {
		return err
	}
	var buf []client.Record
	for ctx := f.endsKnown; err == nil && from < f.endOffsets[partition].Load(); {
		buf, err = nextRecords(ctx, r, buf[:0])
		if err != nil && ctx == f.endsKnown && f.ctx.Err() == nil && f.endsKnown.Err() != nil {
			// The read was interrupted because the end offset is now known; keep reading.
			ctx, err = f.ctx, nil
		}
		if err == nil && len(buf) > 0 {
			from = buf[len(buf)-1].Offset + 1
			f.lastRecordAt.Store(int64(time.Since(f.startedAt)))
			err = to(partition, buf)
		}
	}
	return errors.Join(err, r.Close())
}

// finish sets the end offsets and waits for the readers to reach them. It returns how long after
// loadEnd the last record arrived.
func (f *tailReaders) finish(ranges []offsetRange, loadEnd time.Time) (time.Duration, error) {
	for p, b := range ranges {
		f.endOffsets[p].Store(b.to)
	}
	f.signalEndsKnown()
	f.wg.Wait()
	return max(time.Duration(f.lastRecordAt.Load())-loadEnd.Sub(f.startedAt), 0), context.Cause(f.ctx)
}

// abort stops the readers immediately and waits for them.
func (f *tailReaders) abort(cause error) {
	f.cancel(cause)
	f.signalEndsKnown()
	f.wg.Wait()
}
