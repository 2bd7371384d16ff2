package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	DefaultConcurrentReadsMax = 4096            // limit on concurrent Read and Describe calls
	defaultDrainTimeout       = 3 * time.Second // how long a shutdown waits for calls in flight

	// PollUntil doubles the pause between attempts from pollIntervalMin up to pollIntervalMax.
	pollIntervalMin = 10 * time.Millisecond
	pollIntervalMax = 200 * time.Millisecond
)

// CallTracker counts the client requests in progress on a node, so that a shutdown can reject new
// requests and wait for those in progress to finish.
type CallTracker struct {
	DrainStartedCtx context.Context // canceled when Drain begins
	DrainEndedCtx   context.Context // canceled when Drain stops waiting

	ConcurrentReadsMax int64         // defaults to DefaultConcurrentReadsMax; tests override it
	DrainTimeout       time.Duration // defaults to defaultDrainTimeout; tests override it

	signalDrainStarted, signalDrainEnded context.CancelFunc
	activeReadCount                      atomic.Int64

	mu              sync.Mutex
	activeCallCount int           // number of calls in progress
	allCallsExited  chan struct{} // closed when the last call exits during a drain
}

// NewCallTracker returns a tracker that accepts requests until [CallTracker.Drain] is called.
func NewCallTracker() *CallTracker {
	c := &CallTracker{
		ConcurrentReadsMax: DefaultConcurrentReadsMax,
		DrainTimeout:       defaultDrainTimeout,
		allCallsExited:     make(chan struct{}),
	}
	c.DrainStartedCtx, c.signalDrainStarted = context.WithCancel(context.Background())
	c.DrainEndedCtx, c.signalDrainEnded = context.WithCancel(context.Background())
	return c
}

// BeginCall registers a call, or rejects it if the node is stopping. After a successful BeginCall,
// the caller must call EndCall.
func (c *CallTracker) BeginCall() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.DrainStartedCtx.Err() != nil {
		return ErrStopping()
	}
	c.activeCallCount++
	return nil
}

func (c *CallTracker) EndCall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.activeCallCount--
	if c.activeCallCount == 0 && c.DrainStartedCtx.Err() != nil {
		close(c.allCallsExited)
	}
}

// BeginReadCall registers a read call. It fails if the node is stopping or ConcurrentReadsMax reads
// are already in progress. After a successful BeginReadCall, the caller must call EndReadCall.
func (c *CallTracker) BeginReadCall() error {
	if err := c.BeginCall(); err != nil {
		return err
	}

	if c.activeReadCount.Add(1) > c.ConcurrentReadsMax {
		c.EndReadCall()
		return reason.Errorf(reason.Overloaded, "the node is overloaded: %d reads are in progress; retry later",
			c.ConcurrentReadsMax)
	}
	return nil
}

func (c *CallTracker) EndReadCall() {
	c.activeReadCount.Add(-1)
	c.EndCall()
}

// ActiveCalls returns the number of requests in progress, and how many of them are reads.
func (c *CallTracker) ActiveCalls() (calls int, reads int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.activeCallCount, c.activeReadCount.Load()
}

// Drain rejects new requests and waits until those in progress have exited. It stops waiting after
// DrainTimeout, or when the replicasFailed channel is closed. It must be called only once.
func (c *CallTracker) Drain(replicasFailed <-chan struct{}) {
	c.mu.Lock()
	c.signalDrainStarted()
	if c.activeCallCount == 0 {
		close(c.allCallsExited)
	}
	c.mu.Unlock()

	timeout := time.NewTimer(c.DrainTimeout)
	defer timeout.Stop()

	select {
	case <-c.allCallsExited:
	case <-replicasFailed:
	case <-timeout.C:
	}
	c.signalDrainEnded()
}

// ErrStopping returns the error for a request that a shutdown rejects or interrupts.
func ErrStopping() error { return reason.Errorf(reason.Stopping, "the node is stopping") }

// Sleep waits for d. It returns an error early if ctx ends or the node begins to stop.
func (c *CallTracker) Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-c.DrainStartedCtx.Done():
		return ErrStopping()
	}
}

// PollUntil calls done with exponential backoff until done returns true. PollUntil returns false if
// ctx ends or the node begins to stop first. It is for retries and for the state of other nodes. A call
// that waits for this node's metadata or for a leader uses request.Deps.AwaitTable.
func (c *CallTracker) PollUntil(ctx context.Context, done func() bool) bool {
	for pause := pollIntervalMin; ; pause = min(2*pause, pollIntervalMax) {
		if done() {
			return true
		}

		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return false
		case <-c.DrainStartedCtx.Done():
			timer.Stop()
			return false
		}
	}
}
