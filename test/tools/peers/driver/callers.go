package driver

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// queuedRecord is a record that waits for a worker goroutine.
type queuedRecord struct {
	partition int
	sequence  uint64
	value     []byte
}

// workerPoolProducer is a producer for systems with a blocking append call. It runs one goroutine
// per record that may be in flight.
type workerPoolProducer struct {
	records      chan queuedRecord
	inFlight     InFlightRecords
	closeTimeout time.Duration
	workers      sync.WaitGroup
}

// NewWorkerPoolProducer returns a producer with n goroutines. Each makes one blocking call at a
// time and reports the result to generator. closeTimeout is how long Close waits for the last
// calls.
func NewWorkerPoolProducer(
	n int,
	generator *load.Generator,
	closeTimeout time.Duration,
	call func(partition int, sequence uint64, value []byte) error,
) load.Producer {
	c := &workerPoolProducer{records: make(chan queuedRecord, n), closeTimeout: closeTimeout}
	for range n {
		c.workers.Go(func() {
			for r := range c.records {
				generator.CompleteRecord(r.partition, r.sequence, call(r.partition, r.sequence, r.value))
				c.inFlight.Done()
			}
		})
	}
	return c
}

// Append implements load.Producer.
func (c *workerPoolProducer) Append(ctx context.Context, partition int, sequence uint64, value []byte) error {
	c.inFlight.Add()
	select {
	case c.records <- queuedRecord{partition, sequence, bytes.Clone(value)}:
		return nil
	case <-ctx.Done():
		c.inFlight.Done()
		return ctx.Err()
	}
}

// Close implements load.Producer.
func (c *workerPoolProducer) Close(context.Context) error {
	close(c.records)
	if err := c.inFlight.Wait(c.closeTimeout); err != nil {
		return err
	}
	c.workers.Wait()
	return nil
}
