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
	reservation    *BufferReservation
	requestedBytes int64
	reservesSpace  bool          // true for Take; false for AwaitSpace, which reserves nothing
	spaceGranted   chan struct{} // closed when space is available
	queueElement   *list.Element // position in its host's queue
}

// hostWaitQueue holds the waiting calls of one client host. Calls in AwaitSpace are served before
// calls in Take, because they need little space and release it soon.
type hostWaitQueue struct{ nonReservingWaiters, reservingWaiters list.List }

func (l *hostWaitQueue) listFor(w *bufferWaiter) *list.List {
	if w.reservesSpace {
		return &l.reservingWaiters
	}
	return &l.nonReservingWaiters
}

func (l *hostWaitQueue) first() *bufferWaiter {
	if e := l.nonReservingWaiters.Front(); e != nil {
		return e.Value.(*bufferWaiter)
	}
	return l.reservingWaiters.Front().Value.(*bufferWaiter)
}

func (l *hostWaitQueue) empty() bool {
	return l.nonReservingWaiters.Len()+l.reservingWaiters.Len() == 0
}

// enqueueAndWait blocks until n bytes fit in the buffer, and reserves them if reserve is true. The
// waiters of one host are served in FIFO order, and hosts are served round-robin. Each waiter has
// its own channel, because waking thousands of waiters on every release would be expensive.
func (s *BufferReservation) enqueueAndWait(ctx context.Context, n int64, reserve bool) error {
	w := &bufferWaiter{reservation: s, requestedBytes: n, reservesSpace: reserve, spaceGranted: make(chan struct{})}
	s.limiter.enqueue(w)
	select {
	case <-w.spaceGranted:
		return nil
	case <-ctx.Done():
		if s.limiter.cancelWaiter(w) {
			return ctx.Err()
		}
		return nil // the waiter was served just as ctx ended
	}
}

func (o *BufferLimiter) enqueue(w *bufferWaiter) {
	o.mu.Lock()
	defer o.mu.Unlock()

	l := o.waitersByHost[w.reservation.clientHost]
	if l == nil {
		l = new(hostWaitQueue)
		o.waitersByHost[w.reservation.clientHost] = l
		o.waitingHosts = append(o.waitingHosts, w.reservation.clientHost)
	}

	w.queueElement = l.listFor(w).PushBack(w)
	if l.first() == w {
		o.grantSpaceToWaiters(true)
	}
}

// cancelWaiter removes a waiter from its queue. It returns false if the waiter was already served.
func (o *BufferLimiter) cancelWaiter(w *bufferWaiter) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	select {
	case <-w.spaceGranted:
		return false
	default:
	}

	first := o.waitersByHost[w.reservation.clientHost].first() == w
	o.removeWaiter(w)
	if first { // the next waiter may need less space, and so may fit now
		o.grantSpaceToWaiters(true)
	}
	return true
}

// removeWaiter deletes a waiter from its host's queue, and drops the host if its queue becomes
// empty. The caller must hold o.mu.
func (o *BufferLimiter) removeWaiter(w *bufferWaiter) {
	host := w.reservation.clientHost
	l := o.waitersByHost[host]
	l.listFor(w).Remove(w.queueElement)
	if !l.empty() {
		return
	}

	delete(o.waitersByHost, host)
	i := slices.Index(o.waitingHosts, host)
	o.waitingHosts = slices.Delete(o.waitingHosts, i, i+1)
}

// grantSpaceToWaiters grants buffer space to waiting calls, visiting client hosts round-robin. The
// caller must hold o.mu.
//
// Whenever a different call reaches the front of a host's queue, stalled clients may have to be
// disconnected for it, so a check is scheduled. headChanged is true if the caller has just changed
// the front of a queue.
func (o *BufferLimiter) grantSpaceToWaiters(headChanged bool) {
	for o.grantSpaceToNextWaiter() {
		headChanged = true
	}

	switch {
	case len(o.waitingHosts) == 0:
		o.evictTimer.Stop()
	case headChanged:
		o.evictTimer.Reset(0)
	}
}

func (o *BufferLimiter) grantSpaceToNextWaiter() bool {
	for i, host := range o.waitingHosts {
		w := o.waitersByHost[host].first()
		switch {
		case w.reservation.fitsWithinLimits(w.requestedBytes):
			o.waitingHosts = append(slices.Delete(o.waitingHosts, i, i+1), host)
			o.removeWaiter(w)
			if w.reservesSpace {
				w.reservation.adjustReservedBytes(w.requestedBytes)
			}
			close(w.spaceGranted)
			return true
		case o.usedBytes+w.requestedBytes > o.bytesMax:
			// Stop here. If smaller requests could overtake this one, large requests would starve.
			return false
		}
		// This host is at its own limit, so try the next host.
	}
	return false
}

// BlocksWaiter reports whether a waiting call could use the space that s has reserved. A call that
// has reached the limit of its own host cannot use the space of another host.
func (s *BufferReservation) BlocksWaiter() bool {
	o := s.limiter
	o.mu.Lock()
	defer o.mu.Unlock()

	return slices.ContainsFunc(o.waitingHosts, func(host string) bool {
		return host == s.clientHost || o.usedBytes+o.waitersByHost[host].first().requestedBytes > o.bytesMax
	})
}

// evictStalledClients disconnects clients that have stopped reading, to free buffer space for
// waiting calls.
func (o *BufferLimiter) evictStalledClients() {
	for _, victim := range o.selectClientsToEvict(time.Now()) {
		guard.CloseConnection(victim.ctx)
	}
}

// selectClientsToEvict returns the stalled clients to disconnect, so that the first waiting call of
// each host gets its space. It also schedules the next check.
func (o *BufferLimiter) selectClientsToEvict(now time.Time) (victims []*BufferReservation) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if len(o.waitingHosts) == 0 {
		return nil
	}

	next := clientStallTimeout
	for _, host := range o.waitingHosts {
		w := o.waitersByHost[host].first()
		some, again := o.selectStalledClients(w.reservation, w.requestedBytes, now)
		victims = append(victims, some...)
		next = min(next, again)

		if o.usedBytes+w.requestedBytes > o.bytesMax {
			// The buffer has no space for this host's call yet. Later hosts must wait behind it, so
			// evicting clients for them would not help.
			break
		}
	}

	o.evictTimer.Reset(next)
	return victims
}

// selectStalledClients selects clients that have stopped reading, to be disconnected so that a
// waiting call can reserve n bytes. It picks the clients that have stalled longest, until enough
// space would be free. Space held by clients that are already being disconnected counts as free.
// The caller must hold o.mu.
func (o *BufferLimiter) selectStalledClients(
	waiting *BufferReservation, n int64, now time.Time,
) (victims []*BufferReservation, nextCheckIn time.Duration) {
	// If the waiting call would exceed its host's limit, only disconnecting clients of the same
	// host frees space that it can use.
	hostExcess := o.bytesByHost[waiting.clientHost] + n - o.hostBytesMax
	need := max(hostExcess, o.usedBytes+n-o.bytesMax)
	nextCheckIn = clientStallTimeout
	var stalled []*BufferReservation

	for s := range o.sendingReservations {
		if at := guard.LastWriteProgress(s.ctx); at.After(s.lastSendProgressAt) {
			s.lastSendProgressAt = at
		}

		switch left := s.stallTimeout - now.Sub(s.lastSendProgressAt); {
		case s.reservedBytes == 0 || hostExcess > 0 && s.clientHost != waiting.clientHost:
		case s.evicted:
			need -= s.reservedBytes
		case left > 0:
			nextCheckIn = min(nextCheckIn, left)
		default:
			stalled = append(stalled, s)
		}
	}

	slices.SortFunc(stalled, func(a, b *BufferReservation) int {
		return cmp.Or(a.lastSendProgressAt.Compare(b.lastSendProgressAt), cmp.Compare(b.reservedBytes, a.reservedBytes))
	})
	for _, s := range stalled {
		if need <= 0 {
			break
		}
		need -= s.reservedBytes
		s.evicted = true
		victims = append(victims, s)
	}

	return victims, nextCheckIn
}
