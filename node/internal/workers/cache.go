package workers

import (
	"runtime"
	"sync"
)

// Cache runs functions on goroutines that have run others before. protoactor's own dispatcher makes a goroutine whenever an
// actor has something to do; its stack begins small, and a third of the time that a replica took with one record was
// copying it to a larger one.
//
// It is the dispatcher of the actors that are no partitions', and runs as many at a time as have something to do.
type Cache struct {
	mu     sync.Mutex
	free   []chan func() // one each, with room for one
	closed bool
}

const (
	handsFree = 64 // wait for more to do; the others end
	// Throughput is after how many messages an actor lets others run, as protoactor's own dispatcher has it.
	Throughput = 300
)

// Schedule is part of actor.Dispatcher.
func (h *Cache) Schedule(f func()) {
	h.mu.Lock()
	n := len(h.free)
	if n == 0 {
		h.mu.Unlock()
		go h.work(f)
		return
	}
	next := h.free[n-1] // the last one: its stack is in a processor's cache
	h.free = h.free[:n-1]
	h.mu.Unlock()
	next <- f
}

// Throughput is part of actor.Dispatcher.
func (h *Cache) Throughput() int { return Throughput }

func (h *Cache) work(f func()) {
	next := make(chan func(), 1)
	for f != nil {
		f()
		if !h.wait(next) {
			return
		}
		f = <-next
	}
}

// wait puts a goroutine among those that wait for more to do, unless there are enough.
func (h *Cache) wait(next chan func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || len(h.free) >= handsFree {
		return false
	}
	h.free = append(h.free, next)
	return true
}

// Close ends those that wait, and the others when they have nothing to do any more.
func (h *Cache) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for _, next := range h.free {
		close(next)
	}
	h.free = nil
}

// Yielding is the LogWriter's dispatcher: those who send to peers run first. A processor that has begun an fsync is back for Go
// only after some time, and the way to a follower's disk is longer than the one to ours.
type Yielding struct{ *Cache }

// Schedule is part of actor.Dispatcher.
func (a Yielding) Schedule(f func()) {
	a.Cache.Schedule(func() {
		runtime.Gosched()
		f()
	})
}
