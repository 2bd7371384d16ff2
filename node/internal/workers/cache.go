package workers

import (
	"runtime"
	"sync"
)

// GoroutineCache is an actor dispatcher that reuses idle goroutines, with no limit on concurrency.
// It runs all actors except partition replicas.
//
// Reuse avoids stack growth. protoactor's default dispatcher starts a new goroutine whenever an
// actor has work. Growing that goroutine's stack takes a third of the time that a replica spends on
// one record.
type GoroutineCache struct {
	mu             sync.Mutex
	idleGoroutines []chan func() // one channel of capacity 1 per idle goroutine
	closed         bool
}

const (
	idleGoroutinesMax = 64 // further goroutines exit when they become idle
	// MessagesPerYield is the number of messages after which an actor yields, as in protoactor's
	// default dispatcher.
	MessagesPerYield = 300
)

// Schedule implements actor.Dispatcher.
func (h *GoroutineCache) Schedule(f func()) {
	h.mu.Lock()
	n := len(h.idleGoroutines)
	if n == 0 {
		h.mu.Unlock()
		go h.runTaskLoop(f)
		return
	}

	next := h.idleGoroutines[n-1] // the most recently used stack is likely still in the CPU cache
	h.idleGoroutines = h.idleGoroutines[:n-1]
	h.mu.Unlock()
	next <- f
}

// Throughput implements actor.Dispatcher.
func (h *GoroutineCache) Throughput() int { return MessagesPerYield }

func (h *GoroutineCache) runTaskLoop(f func()) {
	next := make(chan func(), 1)
	for f != nil {
		f()
		if !h.markIdle(next) {
			return
		}
		f = <-next
	}
}

// markIdle adds a goroutine to the idle list. It returns false if the goroutine should exit
// instead.
func (h *GoroutineCache) markIdle(next chan func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || len(h.idleGoroutines) >= idleGoroutinesMax {
		return false
	}
	h.idleGoroutines = append(h.idleGoroutines, next)
	return true
}

// Close ends the idle goroutines. Busy goroutines exit when their function returns.
func (h *GoroutineCache) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	for _, next := range h.idleGoroutines {
		close(next)
	}
	h.idleGoroutines = nil
}

// YieldingDispatcher is the dispatcher for the actor that writes the Raft logs to disk. It yields
// the CPU before it runs that actor, so that new entries are sent to followers before the local
// fsync starts.
//
// An fsync holds on to its CPU until the Go runtime notices the blocked system call. Without the
// yield, the goroutines that send the entries might have to wait that long. Sending should come
// first, because an entry takes longer to reach a follower's disk than the local disk.
type YieldingDispatcher struct{ *GoroutineCache }

// Schedule implements actor.Dispatcher.
func (a YieldingDispatcher) Schedule(f func()) {
	a.GoroutineCache.Schedule(func() {
		runtime.Gosched()
		f()
	})
}
