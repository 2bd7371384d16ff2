package workers

import (
	"runtime"
	"sync"
	"time"
)

// Pool is the dispatcher of the replicas of partitions: at most so many run at a time, the others wait in line.
//
// With a goroutine each, as protoactor's own dispatcher has it, 10,000 replicas that all have something to do at a tick
// stand in Go's run queues before whoever else must run: the LogWriter, whose commit changes goroutines six times, got
// six commits a second, and with everything that waited for them groups lost their leaders faster than they found new
// ones. Now that who is not a replica competes with a few.
//
// It has goroutines only as long as there is something to run.
type Pool struct {
	hands *Cache
	most  int           // at work, while they get on
	stuck time.Duration // without anybody getting on, until one more comes

	mu       sync.Mutex
	working  int
	taken    uint64   // from the line
	line     []func() // who came while the ones before were taken
	before   []func() // before[next:] go first
	next     int
	watching bool
}

const (
	crewPerProcessor = 4
	crewStuck        = 20 * time.Millisecond // a fifth of a tick
	crewMax          = 1000                  // of 10,000 threads that Go lets a process have
	// crewSliceNanos is how long one may keep a processor before others get it; Go itself would let it have 10 ms. Much
	// less makes the LogWriter commit so often that its commits are small.
	crewSliceNanos = 1e6
)

// epoch is the origin of time slices. time.Since reads only the monotonic clock, so it is cheaper
// than time.Now.
var epoch = time.Now()

// NewPool returns a pool that takes its goroutines from h.
func NewPool(h *Cache) *Pool {
	return &Pool{hands: h, most: crewPerProcessor * runtime.GOMAXPROCS(0), stuck: crewStuck}
}

// Schedule is part of actor.Dispatcher.
func (c *Pool) Schedule(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.working < c.most {
		c.working++
		c.hands.Schedule(func() { c.work(f) })
		return
	}
	c.line = append(c.line, f)
	if !c.watching {
		c.watching = true
		go c.watch()
	}
}

// Throughput is part of actor.Dispatcher: after so many messages a replica lets others run.
func (c *Pool) Throughput() int { return Throughput }

func (c *Pool) work(f func()) {
	for began := time.Since(epoch); f != nil; f = c.take() {
		f()
		if now := time.Since(epoch); now-began > crewSliceNanos {
			runtime.Gosched()
			began = time.Since(epoch)
		}
	}
}

// take returns who is next in line, or nil, and then the caller has left the crew.
func (c *Pool) take() func() {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.first()
	if f == nil {
		c.working--
	}
	return f
}

// first removes and returns who is next in line; nil: nobody is.
func (c *Pool) first() func() {
	if c.next == len(c.before) {
		c.before, c.line, c.next = c.line, c.before[:0], 0
	}
	if len(c.before) == 0 {
		return nil
	}
	f := c.before[c.next]
	c.before[c.next] = nil
	c.next++
	c.taken++
	return f
}

// watch looks after the line while there is one. Replicas read from the disk: when all that run wait for a slow one, others
// would miss their heartbeats.
func (c *Pool) watch() {
	t := time.NewTicker(c.stuck)
	defer t.Stop()
	for last := uint64(0); ; {
		<-t.C
		c.mu.Lock()
		if c.taken == last && c.working < crewMax {
			if f := c.first(); f != nil {
				c.working++
				c.hands.Schedule(func() { c.work(f) })
			}
		}
		last = c.taken
		if c.watching = c.next < len(c.before) || len(c.line) > 0; !c.watching {
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
	}
}
