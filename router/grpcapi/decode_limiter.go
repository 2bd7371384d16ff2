package grpcapi

import (
	"runtime"
	"sync"
)

// decodeLimiter limits, per client host, how many Append streams can decode and dispatch a request
// concurrently. Without the limit, thousands of streams that receive data at the same time would
// all become runnable and starve the node's other goroutines.
//
// semaphoresByHost contains exactly the hosts that have open streams.
type decodeLimiter struct {
	mu               sync.Mutex
	semaphoresByHost map[string]*hostSemaphore
}

type hostSemaphore struct {
	openStreamCount int
	permits         chan struct{} // one element per permit in use; capacity GOMAXPROCS
}

// decodePermit lets one Append stream acquire and release a slot in its host's semaphore.
type decodePermit struct {
	semaphore *hostSemaphore
	held      bool
}

func (t *decodeLimiter) registerStream(host string) *decodePermit {
	t.mu.Lock()
	defer t.mu.Unlock()

	h := t.semaphoresByHost[host]
	if h == nil {
		if t.semaphoresByHost == nil {
			t.semaphoresByHost = map[string]*hostSemaphore{}
		}
		h = &hostSemaphore{permits: make(chan struct{}, runtime.GOMAXPROCS(0))}
		t.semaphoresByHost[host] = h
	}

	h.openStreamCount++
	return &decodePermit{semaphore: h}
}

func (t *decodeLimiter) unregisterStream(host string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.semaphoresByHost[host]; h.openStreamCount > 1 {
		h.openStreamCount--
		return
	}
	delete(t.semaphoresByHost, host)
}

// acquire waits for a permit. The wait is short, because a stream never blocks while it holds one.
func (t *decodePermit) acquire() {
	t.semaphore.permits <- struct{}{}
	t.held = true
}

// release returns the permit, if the stream holds it.
func (t *decodePermit) release() {
	if t.held {
		t.held = false
		<-t.semaphore.permits
	}
}
