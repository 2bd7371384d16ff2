package workers

import (
	"runtime"
	"sync"
	"time"
)

// Pool is the dispatcher for partition replicas. It limits how many run concurrently and queues the
// rest. It holds goroutines only while there is work.
//
// protoactor's default dispatcher gives each actor a goroutine. On a tick, 10,000 busy replicas
// would then fill Go's run queues ahead of every other actor. The LogWriter, whose commit switches
// goroutines six times, would manage only about six commits per second, and Raft groups would lose
// leaders faster than they elect them. With a Pool, other actors compete with only a few replicas.
type Pool struct {
	cache        *GoroutineCache
	workerLimit  int           // maximum number of workers, unless they stall
	stallTimeout time.Duration // time without progress after which a worker is added

	mu               sync.Mutex
	activeWorkers    int
	dequeued         uint64   // total functions dequeued, to detect stalls
	incoming         []func() // functions queued behind those in draining
	draining         []func() // draining[drainIndex:] is the front of the queue
	drainIndex       int
	watchingForStall bool
}

const (
	workersPerCPU       = 4
	stallTimeoutDefault = 20 * time.Millisecond // a fifth of a Raft tick
	workersMax          = 1000                  // well below Go's limit of 10,000 threads
	// timeSliceNanos is how long a worker runs before it yields the CPU; Go would preempt it only
	// after 10 ms. A much shorter slice makes the LogWriter commit so often that its batches are
	// small.
	timeSliceNanos = 1e6
)

// processStart is the origin for measuring time slices. time.Since reads only the monotonic clock,
// so it is cheaper than time.Now.
var processStart = time.Now()

// NewPool returns a pool that takes its goroutines from h.
func NewPool(h *GoroutineCache) *Pool {
	return &Pool{cache: h, workerLimit: workersPerCPU * runtime.GOMAXPROCS(0), stallTimeout: stallTimeoutDefault}
}

// Schedule implements actor.Dispatcher.
func (c *Pool) Schedule(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.activeWorkers < c.workerLimit {
		c.activeWorkers++
		c.cache.Schedule(func() { c.runWorker(f) })
		return
	}
	c.incoming = append(c.incoming, f)
	if !c.watchingForStall {
		c.watchingForStall = true
		go c.watchForStall()
	}
}

// Throughput implements actor.Dispatcher. A replica yields after this many messages.
func (c *Pool) Throughput() int { return MessagesPerYield }

func (c *Pool) runWorker(f func()) {
	for began := time.Since(processStart); f != nil; f = c.nextOrExit() {
		f()
		if now := time.Since(processStart); now-began > timeSliceNanos {
			runtime.Gosched()
			began = time.Since(processStart)
		}
	}
}

// nextOrExit returns the next queued function. If there is none, it removes the calling worker from
// the pool and returns nil.
func (c *Pool) nextOrExit() func() {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.dequeue()
	if f == nil {
		c.activeWorkers--
	}
	return f
}

// dequeue removes and returns the next queued function, or nil. The caller must hold c.mu.
func (c *Pool) dequeue() func() {
	if c.drainIndex == len(c.draining) {
		c.draining, c.incoming, c.drainIndex = c.incoming, c.draining[:0], 0
	}
	if len(c.draining) == 0 {
		return nil
	}
	f := c.draining[c.drainIndex]
	c.draining[c.drainIndex] = nil
	c.drainIndex++
	c.dequeued++
	return f
}

// watchForStall runs while the queue is not empty, and adds a worker whenever the queue has not
// moved for stallTimeout. Otherwise, if all workers blocked on a slow disk, the queued replicas
// would miss their heartbeats.
func (c *Pool) watchForStall() {
	t := time.NewTicker(c.stallTimeout)
	defer t.Stop()
	for last := uint64(0); ; {
		<-t.C
		c.mu.Lock()
		if c.dequeued == last && c.activeWorkers < workersMax {
			if f := c.dequeue(); f != nil {
				c.activeWorkers++
				c.cache.Schedule(func() { c.runWorker(f) })
			}
		}
		last = c.dequeued
		if c.watchingForStall = c.drainIndex < len(c.draining) || len(c.incoming) > 0; !c.watchingForStall {
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
	}
}
