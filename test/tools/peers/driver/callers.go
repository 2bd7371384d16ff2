package driver

import (
	"bytes"
	"context"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// record is a record queued for a worker goroutine.
type record struct {
	partition int
	sequence  uint64
	value     []byte
}

// callers is a producer for systems with a blocking append call. It runs one goroutine per record
// that may be in flight.
type callers struct {
	records chan record
	flight  Flight
	limit   time.Duration
	ended   sync.WaitGroup
}

// NewCallers returns a producer with n goroutines, each of which makes one call at a time and
// reports the result to the generator. limit is how long Close waits for the last calls.
func NewCallers(n int, to *load.Generator, limit time.Duration, call func(partition int, sequence uint64, value []byte) error) load.Producer {
	c := &callers{records: make(chan record, n), limit: limit}
	for range n {
		c.ended.Go(func() {
			for r := range c.records {
				to.AckedOne(r.partition, r.sequence, call(r.partition, r.sequence, r.value))
				c.flight.Done()
			}
		})
	}
	return c
}

// Append implements load.Producer.
func (c *callers) Append(ctx context.Context, partition int, sequence uint64, value []byte) error {
	c.flight.Add()
	select {
	case c.records <- record{partition, sequence, bytes.Clone(value)}:
		return nil
	case <-ctx.Done():
		c.flight.Done()
		return ctx.Err()
	}
}

// Close implements load.Producer.
func (c *callers) Close(context.Context) error {
	close(c.records)
	if err := c.flight.Wait(c.limit); err != nil {
		return err
	}
	c.ended.Wait()
	return nil
}
