package flow

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/transport/guard"
)

// bufferWaiter is a call that waits for buffer space.
type bufferWaiter struct {
	share         *BufferShare
	bytes         int64
	reservesSpace bool          // false if the call only waits for the space
	served        chan struct{} // closed when space is available
	element       *list.Element // position in its host's queue
}

// hostQueue holds the waiting calls of one client host. Calls in AwaitSpace are served before calls
// in Take, because they need little space and release it soon.
type hostQueue struct{ awaitCalls, takeCalls list.List }

func (l *hostQueue) listFor(w *bufferWaiter) *list.List {
	if w.reservesSpace {
		return &l.takeCalls
	}
	return &l.awaitCalls
}

func (l *hostQueue) first() *bufferWaiter {
	if e := l.awaitCalls.Front(); e != nil {
		return e.Value.(*bufferWaiter)
	}
	return l.takeCalls.Front().Value.(*bufferWaiter)
}

func (l *hostQueue) empty() bool { return l.awaitCalls.Len()+l.takeCalls.Len() == 0 }

// wait blocks until n bytes fit, and reserves them if reserves is true. Waiters of one host are
// served in FIFO order, and hosts are served round-robin. Only the served waiter wakes up, because
// thousands may be waiting and every message changes the free space.
func (s *BufferShare) wait(ctx context.Context, n int64, reserves bool) error {
	w := &bufferWaiter{share: s, bytes: n, reservesSpace: reserves, served: make(chan struct{})}
	s.buffer.enqueue(w)
	select {
	case <-w.served:
		return nil
	case <-ctx.Done():
		if s.buffer.cancel(w) {
			return ctx.Err()
		}
		return nil // the waiter was served just as ctx ended
	}
}

func (o *BufferLimiter) enqueue(w *bufferWaiter) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := o.queues[w.share.host]
	if l == nil {
		l = new(hostQueue)
		o.queues[w.share.host] = l
		o.hostOrder = append(o.hostOrder, w.share.host)
	}
	w.element = l.listFor(w).PushBack(w)
	if l.first() == w {
		o.serveWaiters(true)
	}
}

// cancel removes a waiter from its queue. It returns false if the waiter was already served.
func (o *BufferLimiter) cancel(w *bufferWaiter) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	select {
	case <-w.served:
		return false
	default:
	}
	first := o.queues[w.share.host].first() == w
	o.remove(w)
	if first { // the next waiter may need less space
		o.serveWaiters(true)
	}
	return true
}

// remove deletes a waiter from its host's queue, and drops the host if its queue becomes empty. The
// caller must hold o.mu.
func (o *BufferLimiter) remove(w *bufferWaiter) {
	host := w.share.host
	l := o.queues[host]
	l.listFor(w).Remove(w.element)
	if !l.empty() {
		return
	}
	delete(o.queues, host)
	i := slices.Index(o.hostOrder, host)
	o.hostOrder = slices.Delete(o.hostOrder, i, i+1)
}

// serveWaiters grants space to waiting calls, visiting hosts round-robin. If the head of any queue
// has changed, it also schedules a check for stalled clients. The caller must hold o.mu.
func (o *BufferLimiter) serveWaiters(changed bool) {
	for o.serveNextWaiter() {
		changed = true
	}
	switch {
	case len(o.hostOrder) == 0:
		o.evictTimer.Stop()
	case changed:
		o.evictTimer.Reset(0)
	}
}

func (o *BufferLimiter) serveNextWaiter() bool {
	for i, host := range o.hostOrder {
		w := o.queues[host].first()
		switch {
		case w.share.fits(w.bytes):
			o.hostOrder = append(slices.Delete(o.hostOrder, i, i+1), host)
			o.remove(w)
			if w.reservesSpace {
				w.share.addBytes(w.bytes)
			}
			close(w.served)
			return true
		case o.usedBytes+w.bytes > o.bytesMax:
			return false // smaller requests must not overtake, or large ones would starve
		}
		// This host is at its own limit, so try the next host.
	}
	return false
}

// evictStalled closes the connections of stalled clients that hold space which waiters need.
func (o *BufferLimiter) evictStalled() {
	for _, victim := range o.selectEvictions(time.Now()) {
		guard.CloseConnection(victim.ctx)
	}
}

// selectEvictions returns the stalled clients to disconnect, so that the first waiting call of each
// host gets its space. It also schedules the next check.
func (o *BufferLimiter) selectEvictions(now time.Time) (victims []*BufferShare) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.hostOrder) == 0 {
		return nil
	}
	next := clientStallMax
	for _, host := range o.hostOrder {
		w := o.queues[host].first()
		some, again := o.selectStalled(w.share, w.bytes, now)
		victims, next = append(victims, some...), min(next, again)
		if o.usedBytes+w.bytes > o.bytesMax {
			break // later hosts must not overtake this one, so evict nothing for them
		}
	}
	o.evictTimer.Reset(next)
	return victims
}

// selectStalled selects the clients to disconnect so that a waiting share can reserve n bytes. It
// takes the longest-stalled clients first, and stops when enough space would be free. Clients that
// are already being disconnected count as free space. next is the delay until the next check. The
// caller must hold o.mu.
func (o *BufferLimiter) selectStalled(waiting *BufferShare, n int64, now time.Time) (victims []*BufferShare, next time.Duration) {
	// If the waiter's host is over its own limit, only evicting clients of that host helps.
	hostExcess := o.bytesByHost[waiting.host] + n - o.hostBytesMax
	need := max(hostExcess, o.usedBytes+n-o.bytesMax)
	next = clientStallMax
	var stalled []*BufferShare
	for s := range o.sendingShares {
		switch left := s.stallLimit - now.Sub(s.sendingSince); {
		case s.bytes == 0 || hostExcess > 0 && s.host != waiting.host:
		case s.evicted:
			need -= s.bytes
		case left > 0:
			next = min(next, left)
		default:
			stalled = append(stalled, s)
		}
	}
	slices.SortFunc(stalled, func(a, b *BufferShare) int {
		return cmp.Or(a.sendingSince.Compare(b.sendingSince), cmp.Compare(b.bytes, a.bytes))
	})
	for _, s := range stalled {
		if need <= 0 {
			break
		}
		need -= s.bytes
		s.evicted = true
		victims = append(victims, s)
	}
	return victims, next
}
