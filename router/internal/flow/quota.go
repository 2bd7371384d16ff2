package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

// heldShare of what is admitted, a quarter, may wait for quotas at most: others need the room.
const heldShare = 4

// Afford counts an append for its user, and returns how long it has to wait for those before it, or refuses it.
func (a *Admission) Afford(ctx context.Context, quotas *access.Quotas, bytes int) (time.Duration, error) {
	patience := access.QuotaWaitMax
	if a.held.Load() > a.bytesMax/heldShare {
		patience = 0
	}
	return quotas.Take(ctx, access.Appends, bytes, patience)
}

// AffordNow is Afford for a call of its own, which waits here.
func (a *Admission) AffordNow(ctx context.Context, quotas *access.Quotas, calls *Calls, bytes int) error {
	wait, err := a.Afford(ctx, quotas, bytes)
	if err != nil || wait == 0 {
		return err
	}
	a.held.Add(int64(bytes))
	defer a.held.Add(-int64(bytes))
	return calls.Sleep(ctx, wait)
}

// left is how long an append has to wait yet.
func (p *Proposal) left(now time.Time) time.Duration { return p.Wait - now.Sub(p.since) }

// LateAppends holds the appends of one stream back until their user's quota has room for them. They have been admitted.
//
// Invariant: no append overtakes another one. So waiting is 0 only when all that was in the queue has been sent on.
type LateAppends struct {
	disk    *diskQueue
	held    *atomic.Int64 // bytes, of all streams
	clock   func() int64  // of actors.Propose.Since
	waiting atomic.Int64  // appends

	mu    sync.Mutex // guards what follows, and is held while appends are sent on
	queue []*Proposal
	look  *time.Timer
}

// LateAppends returns the quota queue for one append stream.
func (a *Admission) LateAppends() LateAppends {
	return LateAppends{disk: &a.disk, held: &a.held, clock: a.counters.Now}
}

// Send sends appends on, or lets them wait behind those before them. The last of them waits for longest.
func (l *LateAppends) Send(ps []*Proposal) {
	if l.waiting.Load() == 0 && ps[len(ps)-1].Wait == 0 {
		l.disk.send(ps...)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting.Add(int64(len(ps)))
	for _, p := range ps {
		l.held.Add(p.Bytes)
	}
	l.queue = append(l.queue, ps...)
	l.pass(time.Now())
}

// pass sends on what is due, and sees to the next one. Invariant: mu is held.
func (l *LateAppends) pass(now time.Time) {
	n := 0
	for ; n < len(l.queue) && l.queue[n].left(now) <= 0; n++ {
		l.held.Add(-l.queue[n].Bytes)
		l.queue[n].Msg.Since = l.clock() // it says how fast the node is, and not the user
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

func (l *LateAppends) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pass(time.Now())
}

// Hurry sends all on: the node stops, and what it has admitted is to have an end.
func (l *LateAppends) Hurry() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.queue {
		p.Wait = 0
	}
	l.pass(time.Now())
}
