package workers

import (
	"runtime"
	"sync"
	"time"
)

// Pool is the dispatcher for partition replicas. It limits how many replicas run concurrently and
// queues the rest. It holds goroutines only while there is work.
//
// The limit keeps replicas from starving the other actors. With protoactor's default of one
// goroutine per actor, 10,000 busy replicas would fill Go's run queues on every tick. Each disk
// write of the Raft logs takes six goroutine switches, and each switch would wait in those queues.
// The node would manage only about six writes per second, and Raft groups would lose leaders faster
// than they elect them.
type Pool struct {
	goroutineCache *GoroutineCache
	workerLimit    int // maximum number of workers; exceeded only when all workers are blocked
	// stallTimeout is how long the queue may make no progress before the pool adds a worker.
	stallTimeout time.Duration

	mu                 sync.Mutex
	activeWorkers      int
	dequeuedCount      uint64   // total functions dequeued, to detect stalls
	newerTasks         []func() // newly queued functions, which run after olderTasks
	olderTasks         []func() // oldest queued functions; nextOlderTaskIndex is the next to run
	nextOlderTaskIndex int
	watchingForStall   bool
	// stallCount is the number of times that the pool added a worker because all workers were
	// blocked.
	stallCount uint64
}

const (
	workersPerCPU       = 4
	stallTimeoutDefault = 20 * time.Millisecond // a fifth of a Raft tick
	// Hard limit, even after stalls; well below Go's limit of 10,000 threads.
	workersMax = 1000
	// timeSliceNanos is how long a worker runs before it yields the CPU to other goroutines. The Go
	// runtime would preempt the worker only after 10 ms. The value must not be much lower, or the
	// goroutine that writes the Raft logs to disk would run too often and write small batches.
	timeSliceNanos = 1e6
)

// processStartTime is the reference time from which workers measure how long they have run. They
// call time.Since(processStartTime), which reads only the monotonic clock and is cheaper than
// time.Now.
var processStartTime = time.Now()

// NewPool returns a pool that takes its goroutines from h.
func NewPool(h *GoroutineCache) *Pool {
	return &Pool{
		goroutineCache: h,
		workerLimit:    workersPerCPU * runtime.GOMAXPROCS(0),
		stallTimeout:   stallTimeoutDefault,
	}
}

// Schedule implements actor.Dispatcher.
func (c *Pool) Schedule(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.activeWorkers < c.workerLimit {
		c.startWorker(f)
		return
	}

	c.newerTasks = append(c.newerTasks, f)
	if !c.watchingForStall {
		c.watchingForStall = true
		go c.addWorkerIfStalled()
	}
}

// Throughput implements actor.Dispatcher. A replica yields after this many messages.
func (c *Pool) Throughput() int { return MessagesPerYield }

// startWorker runs f on a new worker. The caller must hold c.mu.
func (c *Pool) startWorker(f func()) {
	c.activeWorkers++
	stallCount := c.stallCount
	c.goroutineCache.Schedule(func() { c.runWorker(f, stallCount) })
}

// runWorker runs f, and then runs queued functions until dequeueOrRetireWorker returns nil.
// stallCount is the value of c.stallCount when f was dequeued. It lets the worker detect later
// stalls of the pool.
func (c *Pool) runWorker(f func(), stallCount uint64) {
	for began := time.Since(processStartTime); f != nil; f, stallCount = c.dequeueOrRetireWorker(stallCount) {
		f()
		if now := time.Since(processStartTime); now-began > timeSliceNanos {
			runtime.Gosched()
			began = time.Since(processStartTime)
		}
	}
}

// dequeueOrRetireWorker returns the next queued function for the calling worker. In two cases, it
// instead removes the worker from the pool and returns nil:
//
//   - The queue is empty.
//   - The pool is over its worker limit, and has added a worker since the calling worker last
//     dequeued a function. The added worker replaces this one.
//
// The second case is needed on a node that gets too little CPU time. There the pool stalls
// repeatedly, and its queue never empties. It would grow to hundreds of workers, which would starve
// the actor that writes the Raft logs.
func (c *Pool) dequeueOrRetireWorker(stallCountAtLastDequeue uint64) (f func(), stallCount uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if replaced := stallCountAtLastDequeue != c.stallCount && c.activeWorkers > c.workerLimit; !replaced {
		f = c.dequeue()
	}
	if f == nil {
		c.activeWorkers--
	}
	return f, c.stallCount
}

// dequeue removes and returns the next queued function, or nil. The caller must hold c.mu.
func (c *Pool) dequeue() func() {
	if c.nextOlderTaskIndex == len(c.olderTasks) {
		c.olderTasks, c.newerTasks, c.nextOlderTaskIndex = c.newerTasks, c.olderTasks[:0], 0
	}
	if len(c.olderTasks) == 0 {
		return nil
	}

	f := c.olderTasks[c.nextOlderTaskIndex]
	c.olderTasks[c.nextOlderTaskIndex] = nil
	c.nextOlderTaskIndex++
	c.dequeuedCount++
	return f
}

// addWorkerIfStalled watches the queue until it is empty. Whenever no function has left the queue
// for stallTimeout, it adds a worker. Without extra workers, a slow disk could block all workers,
// and the queued Raft replicas would miss their heartbeats.
func (c *Pool) addWorkerIfStalled() {
	t := time.NewTicker(c.stallTimeout)
	defer t.Stop()

	for last := uint64(0); ; {
		<-t.C
		c.mu.Lock()
		if c.dequeuedCount == last && c.activeWorkers < workersMax {
			if f := c.dequeue(); f != nil {
				c.stallCount++
				c.startWorker(f)
			}
		}

		last = c.dequeuedCount
		c.watchingForStall = c.nextOlderTaskIndex < len(c.olderTasks) || len(c.newerTasks) > 0
		if !c.watchingForStall {
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
	}
}
