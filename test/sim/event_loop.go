package main

import (
	"container/heap"
	"time"
)

// eventLoop holds the simulated time, and runs scheduled events and ready mailboxes one at a time.
type eventLoop struct {
	w      *world
	now    time.Duration
	events eventHeap
	count  uint64 // of events scheduled: those of one moment keep their order
	ready  []runnable
}

type event struct {
	at  time.Duration
	seq uint64
	f   func()
}

type eventHeap []event

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].seq < h[j].seq
}
func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(event)) }
func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = event{}
	*h = old[:len(old)-1]
	return e
}

// runnable is a mailbox with something in it. Those of an earlier life of their node never run.
type runnable struct {
	n    *node
	life int
	f    func()
}

// after schedules f. Nothing runs before the caller returns.
func (l *eventLoop) after(d time.Duration, f func()) {
	l.count++
	heap.Push(&l.events, event{l.now + d, l.count, f})
}

// until runs the world until a time, or a violation. Mailboxes that are ready run before the next event.
func (l *eventLoop) until(end time.Duration) {
	for l.w.broken == nil {
		if len(l.ready) > 0 {
			l.runOne()
			continue
		}
		if len(l.events) == 0 || l.events[0].at > end {
			break
		}
		e := heap.Pop(&l.events).(event)
		l.now = e.at
		e.f()
	}
	l.now = max(l.now, end)
}

func (l *eventLoop) runOne() {
	last := len(l.ready) - 1
	i := l.w.rnd.IntN(last + 1)
	r := l.ready[i]
	l.ready[i], l.ready[last] = l.ready[last], runnable{}
	l.ready = l.ready[:last]
	if !r.n.alive(r.life) {
		return
	}
	if r.n.paused {
		r.n.parked = append(r.n.parked, r)
		return
	}
	r.f()
	if l.w.crowd == nil {
		l.w.raft.watch(r.n)
	}
}

// await runs the world until cond holds, and reports whether it did within limit.
func (l *eventLoop) await(limit time.Duration, cond func() bool) bool {
	for end := l.now + limit; l.w.broken == nil; {
		if cond() {
			return true
		}
		if l.now >= end {
			return false
		}
		l.until(l.now + awaitStep)
	}
	return false
}

const awaitStep = 20 * time.Millisecond
