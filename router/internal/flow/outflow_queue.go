package flow

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/transport/guard"
)

// waiter is a call that waits for buffer space.
type waiter struct {
	share    *Share
	bytes    int64
	reserves bool          // reserve the space (Take) instead of only waiting for it (Await)
	served   chan struct{} // closed when space is available
	element  *list.Element // position in its host's queue
}

// hostQueue holds the waiters of one client host. Await callers go before Take callers, because
// they need little space and release it soon.
type hostQueue struct{ awaiting, taking list.List }

func (l *hostQueue) listFor(w *waiter) *list.List {
	if w.reserves {
		return &l.taking
	}
	return &l.awaiting
}

func (l *hostQueue) first() *waiter {
	if e := l.awaiting.Front(); e != nil {
		return e.Value.(*waiter)
	}
	return l.taking.Front().Value.(*waiter)
}

func (l *hostQueue) empty() bool { return l.awaiting.Len()+l.taking.Len() == 0 }

// wait blocks until n bytes fit, and reserves them if reserves is true. Waiters of one host are
// served in FIFO order, and hosts are served round-robin. Only the served waiter wakes up, because
// thousands may be waiting and every message changes the free space.
func (s *Share) wait(ctx context.Context, n int64, reserves bool) error {
	w := &waiter{share: s, bytes: n, reserves: reserves, served: make(chan struct{})}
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

func (o *Outflow) enqueue(w *waiter) {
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
		o.serve(true)
	}
}

// cancel removes a waiter from its queue. It returns false if the waiter was already served.
func (o *Outflow) cancel(w *waiter) bool {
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
		o.serve(true)
	}
	return true
}

// remove deletes a waiter from its host's queue, and drops the host if its queue becomes empty. The
// caller must hold o.mu.
func (o *Outflow) remove(w *waiter) {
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

// serve grants space to waiters in round-robin order. If the first waiter of any queue has changed,
// it also schedules an eviction of stalled clients. The caller must hold o.mu.
func (o *Outflow) serve(changed bool) {
	for o.serveOne() {
		changed = true
	}
	switch {
	case len(o.hostOrder) == 0:
		o.evictTimer.Stop()
	case changed:
		o.evictTimer.Reset(0)
	}
}

func (o *Outflow) serveOne() bool {
	for i, host := range o.hostOrder {
		w := o.queues[host].first()
		switch {
		case w.share.fits(w.bytes):
			o.hostOrder = append(slices.Delete(o.hostOrder, i, i+1), host)
			o.remove(w)
			if w.reserves {
				w.share.add(w.bytes)
			}
			close(w.served)
			return true
		case o.bytes+w.bytes > o.bytesMax:
			return false // smaller requests must not overtake, or large ones would starve
		}
		// This host is at its own limit, so try the next host.
	}
	return false
}

// evictStalled closes the connections of stalled clients that hold space which waiters need.
func (o *Outflow) evictStalled() {
	for _, victim := range o.victims(time.Now()) {
		guard.Sever(victim.ctx)
	}
}

// victims selects the stalled clients to disconnect for the first waiter of each host, and
// schedules the next check.
func (o *Outflow) victims(now time.Time) (victims []*Share) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.hostOrder) == 0 {
		return nil
	}
	next := stallMax
	for _, host := range o.hostOrder {
		w := o.queues[host].first()
		some, again := o.selectStalled(w.share, w.bytes, now)
		victims, next = append(victims, some...), min(next, again)
		if o.bytes+w.bytes > o.bytesMax {
			break // later hosts cannot be served before this one; see serveOne
		}
	}
	o.evictTimer.Reset(next)
	return victims
}

// selectStalled selects the clients to disconnect so that a waiting share can reserve n bytes. It
// takes the longest-stalled clients first, and only as many as are needed in addition to those
// already evicted. next is the delay until the next check. The caller must hold o.mu.
func (o *Outflow) selectStalled(waiting *Share, n int64, now time.Time) (victims []*Share, next time.Duration) {
	// If positive, only evicting clients of the same host helps.
	hostExcess := o.byHost[waiting.host] + n - o.hostBytesMax
	need := max(hostExcess, o.bytes+n-o.bytesMax)
	next = stallMax
	var stalled []*Share
	for s := range o.sending {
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
	slices.SortFunc(stalled, func(a, b *Share) int {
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
