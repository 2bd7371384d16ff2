package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	ReadStreamsMax = 4096            // Read and Describe calls under way
	drainTimeout   = 3 * time.Second // at the end, for what is in flight

	// Poll doubles its pause from pollMin up to pollMax.
	pollMin = 10 * time.Millisecond
	pollMax = 200 * time.Millisecond
)

// Calls counts the client requests in progress on a node, so that a shutdown can reject new requests
// and wait for the others.
type Calls struct {
	Draining context.Context // ends when Drain begins
	Closed   context.Context // ends when Drain no longer waits

	ReadsMax     int64         // ReadStreamsMax but in tests
	DrainTimeout time.Duration // drainTimeout but in tests

	drain, finish context.CancelFunc
	reads         atomic.Int64

	mu     sync.Mutex
	active int           // calls under way
	idle   chan struct{} // closed when draining and active is 0
}

// NewCalls returns a counter that accepts requests until [Calls.Drain].
func NewCalls() *Calls {
	c := &Calls{ReadsMax: ReadStreamsMax, DrainTimeout: drainTimeout, idle: make(chan struct{})}
	c.Draining, c.drain = context.WithCancel(context.Background())
	c.Closed, c.finish = context.WithCancel(context.Background())
	return c
}

// Enter counts a call in, or refuses it. Every call that has entered exits.
func (c *Calls) Enter() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Draining.Err() != nil {
		return ErrStopping()
	}
	c.active++
	return nil
}

func (c *Calls) Exit() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active--; c.active == 0 && c.Draining.Err() != nil {
		close(c.idle)
	}
}

// EnterRead is Enter for calls that read, of which only so many run at once.
func (c *Calls) EnterRead() error {
	if err := c.Enter(); err != nil {
		return err
	}
	if c.reads.Add(1) > c.ReadsMax {
		c.ExitRead()
		return reason.Errorf(reason.Overloaded, "the node is overloaded: %d reads are in progress; retry later", c.ReadsMax)
	}
	return nil
}

func (c *Calls) ExitRead() {
	c.reads.Add(-1)
	c.Exit()
}

// Active returns the number of requests in progress, and how many of them are reads.
func (c *Calls) Active() (calls int, reads int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active, c.reads.Load()
}

// Drain rejects new requests and waits until those in progress have exited, failed is closed or
// DrainTimeout has passed. It must be called only once.
func (c *Calls) Drain(failed <-chan struct{}) {
	c.mu.Lock()
	c.drain()
	if c.active == 0 {
		close(c.idle)
	}
	c.mu.Unlock()
	late := time.NewTimer(c.DrainTimeout)
	defer late.Stop()
	select {
	case <-c.idle:
	case <-failed:
	case <-late.C:
	}
	c.finish()
}

// ErrStopping returns the error for a request that a shutdown rejects or interrupts.
func ErrStopping() error { return reason.Errorf(reason.Stopping, "the node is stopping") }

// Sleep waits, unless the node stops.
func (c *Calls) Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.Draining.Done():
		return ErrStopping()
	}
}

// Poll asks until the answer is yes, ctx ends or the services stop.
func (c *Calls) Poll(ctx context.Context, yes func() bool) bool {
	for pause := pollMin; ; pause = min(2*pause, pollMax) {
		if yes() {
			return true
		}
		again := time.NewTimer(pause)
		select {
		case <-again.C:
		case <-ctx.Done():
			again.Stop()
			return false
		case <-c.Draining.Done():
			again.Stop()
			return false
		}
	}
}
