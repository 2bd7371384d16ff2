package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// readWaitMax is how long a Read waits for its user's quota. It is longer than for appends: nobody waits for the answer, and a client
	// that begins again costs more than one that waits.
	readWaitMax = 30 * time.Second
	// heldShare of what is admitted, a quarter, may wait for quotas at most: others need the room.
	heldShare = 4
)

// overQuota tells a client when to come back.
func overQuota(e *access.OverQuota) *failure {
	f := fail(reason.QuotaExceeded, "%v", e)
	f.retry = e.Retry
	return f
}

// afford counts an append for its user, and returns how long it has to wait for those before it, or refuses it.
func (s *seam) afford(ctx context.Context, bytes int) (time.Duration, error) {
	patience := access.QuotaWaitMax
	if s.held.Load() > s.admitted.bytesMax/heldShare {
		patience = 0
	}
	return s.cfg.Quotas.Take(ctx, access.Appends, bytes, patience)
}

// affordNow is afford for a call of its own, which waits here.
func (s *seam) affordNow(ctx context.Context, bytes int) error {
	wait, err := s.afford(ctx, bytes)
	if err != nil || wait == 0 {
		return err
	}
	s.held.Add(int64(bytes))
	defer s.held.Add(-int64(bytes))
	return s.sleep(ctx, wait)
}

// sleep waits, unless the node stops.
func (s *seam) sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-s.draining.Done():
		return errStopping()
	}
}

// left is how long an append has to wait yet.
func (p *proposal) left(now time.Time) time.Duration { return p.wait - now.Sub(p.since) }

// lateAppends holds the appends of one stream back until their user's quota has room for them. They have been admitted.
//
// Invariant: no append overtakes another one. So waiting is 0 only when all that was in the queue has been sent on.
type lateAppends struct {
	disk    *diskQueue
	held    *atomic.Int64 // bytes, of all streams
	clock   func() int64  // of actors.Propose.Since
	waiting atomic.Int64  // appends

	mu    sync.Mutex // guards what follows, and is held while appends are sent on
	queue []*proposal
	look  *time.Timer
}

// send sends appends on, or lets them wait behind those before them. The last of them waits for longest.
func (l *lateAppends) send(ps []*proposal) {
	if l.waiting.Load() == 0 && ps[len(ps)-1].wait == 0 {
		l.disk.send(ps...)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting.Add(int64(len(ps)))
	for _, p := range ps {
		l.held.Add(p.bytes)
	}
	l.queue = append(l.queue, ps...)
	l.pass(time.Now())
}

// pass sends on what is due, and sees to the next one. Invariant: mu is held.
func (l *lateAppends) pass(now time.Time) {
	n := 0
	for ; n < len(l.queue) && l.queue[n].left(now) <= 0; n++ {
		l.held.Add(-l.queue[n].bytes)
		l.queue[n].msg.Since = l.clock() // it says how fast the node is, and not the user
	}
	if n > 0 {
		l.disk.send(l.queue[:n:n]...)
		l.queue = l.queue[n:]
		l.waiting.Add(-int64(n))
	}
	if len(l.queue) == 0 {
		l.queue = nil // lets go of those that have gone
		return
	}
	if wait := l.queue[0].left(now); l.look == nil {
		l.look = time.AfterFunc(wait, l.wake)
	} else {
		l.look.Reset(wait)
	}
}

func (l *lateAppends) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pass(time.Now())
}

// hurry sends all on: the node stops, and what it has admitted is to have an end.
func (l *lateAppends) hurry() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.queue {
		p.wait = 0
	}
	l.pass(time.Now())
}

// awaitQuota waits until the quota of who reads has room for as much as was read the last time. What was sent before is out by then.
func (r *reading) awaitQuota() error {
	wait, err := r.s.cfg.Quotas.Take(r.ctx, access.Reads, r.expected, readWaitMax)
	if err != nil || wait == 0 {
		return err
	}
	if err = r.out.flush(); err == nil {
		err = r.s.sleep(r.ctx, wait)
	}
	if err != nil {
		r.settle(0)
	}
	return err
}

// settle has what was read count, in place of what was expected.
func (r *reading) settle(bytes int64) {
	r.s.cfg.Quotas.Correct(r.ctx, access.Reads, int(bytes)-r.expected)
	r.expected = int(bytes)
}
