package cost

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/internal/async"
)

// lagBytesMax is the lag of a reader at which the producer waits.
const lagBytesMax = 8 << 20

// Fanout is a producer, and readers that each follow it in all partitions with a fetch session.
type Fanout struct {
	client   *LightClient
	producer *producer
	readers  []*fetcher
}

// NewFanout connects a producer and its readers until ctx is done. The client must have a single topic,
// leader and connection.
func (c *LightClient) NewFanout(ctx context.Context, readers int) (*Fanout, error) {
	if len(c.leaders) != 1 {
		return nil, errors.New("a fan-out needs a client with a single leader and connection")
	}

	p, err := newProducer(ctx, c.workload, c.leaders[0], c.batch)
	if err != nil {
		return nil, err
	}

	f := &Fanout{client: c, producer: p}
	for range readers {
		reader, err := newFetcher(ctx, c.leaders[0])
		if err == nil {
			err = reader.openSession()
		}
		if err != nil {
			return nil, fmt.Errorf("connecting a reader: %w", err)
		}
		f.readers = append(f.readers, reader)
	}
	return f, nil
}

// Run writes at least the given number of batches, as fast as the slowest reader allows. It returns the
// bytes that the readers have received in total, once each has all batches.
func (f *Fanout) Run(ctx context.Context, batches int, o ReadOptions) (deliveredBytes int, err error) {
	w := f.client.workload
	requests := (batches + w.batchesPerRequest - 1) / w.batchesPerRequest
	requestBytes := w.batchesPerRequest * f.client.BatchBytes()

	var progress async.Signal
	receivedBytes := make([]atomic.Int64, len(f.readers))
	group, ctx := errgroup.WithContext(ctx)
	for i, reader := range f.readers {
		group.Go(func() error {
			return follow(ctx, reader, requests*requestBytes, o, func(bytes int) {
				receivedBytes[i].Add(int64(bytes))
				progress.Notify()
			})
		})
	}

	hasMore := func(sent int) bool {
		for i := 0; i < len(receivedBytes) && ctx.Err() == nil; {
			changed := progress.Next()
			if int64(sent*requestBytes)-receivedBytes[i].Load() <= lagBytesMax {
				i++
				continue
			}

			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		return sent < requests && ctx.Err() == nil
	}
	group.Go(func() error {
		_, err := pipeline(f.producer, w.requestsInFlight, hasMore)
		return err
	})

	return len(f.readers) * requests * requestBytes, group.Wait()
}

// follow reads exactly wantBytes, and calls onReceive with the size of each response's batches.
func follow(ctx context.Context, reader *fetcher, wantBytes int, o ReadOptions, onReceive func(bytes int)) error {
	gotBytes := 0
	for lastBatch := time.Now(); gotBytes < wantBytes && time.Since(lastBatch) < ioTimeout; {
		bytes, err := reader.fetchInSession(tailWaitMillis, o)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}

		if bytes > 0 {
			gotBytes += bytes
			lastBatch = time.Now()
			onReceive(bytes)
		}
	}

	if gotBytes != wantBytes {
		return fmt.Errorf("a reader received %d bytes, want %d", gotBytes, wantBytes)
	}
	return nil
}
