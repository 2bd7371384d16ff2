package main

import (
	"container/heap"
	"time"
)

// eventLoop holds the simulated time, and runs scheduled events and ready mailboxes one at a time.
type eventLoop struct {
	sim                 *simulation
	now                 time.Duration
	events              eventHeap
	scheduledEventCount uint64 // total events so far; breaks ties between events at the same time
	runnableMailboxes   []runnableMailbox
}

type scheduledEvent struct {
	at  time.Duration
	seq uint64
	run func()
}

type eventHeap []scheduledEvent

func (h eventHeap) Len() int { return len(h) }

func (h eventHeap) Less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].seq < h[j].seq
}

func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(scheduledEvent)) }

func (h *eventHeap) Pop() any {
	old := *h
	e := old[len(old)-1]
	old[len(old)-1] = scheduledEvent{}
	*h = old[:len(old)-1]
	return e
}

// runnableMailbox is an actor mailbox that has messages to process. It is dropped if its node has
// crashed in the meantime.
type runnableMailbox struct {
	node        *node
	incarnation int
	run         func()
}

// scheduleAfter schedules f to run after d. It never calls f directly.
func (l *eventLoop) scheduleAfter(d time.Duration, f func()) {
	l.scheduledEventCount++
	heap.Push(&l.events, scheduledEvent{l.now + d, l.scheduledEventCount, f})
}

// runUntil runs the simulation until the time end, or until an invariant is violated. Actors
// process all of their pending messages before the next timed event runs.
func (l *eventLoop) runUntil(end time.Duration) {
	for l.sim.violation == nil {
		if len(l.runnableMailboxes) > 0 {
			l.runRandomMailbox()
			continue
		}
		if len(l.events) == 0 || l.events[0].at > end {
			break
		}

		e := heap.Pop(&l.events).(scheduledEvent)
		l.now = e.at
		e.run()
	}
	l.now = max(l.now, end)
}

func (l *eventLoop) runRandomMailbox() {
	last := len(l.runnableMailboxes) - 1
	i := l.sim.rnd.IntN(last + 1)
	r := l.runnableMailboxes[i]
	l.runnableMailboxes[i], l.runnableMailboxes[last] = l.runnableMailboxes[last], runnableMailbox{}
	l.runnableMailboxes = l.runnableMailboxes[:last]
	if !r.node.stillRunning(r.incarnation) {
		return
	}
	if r.node.paused {
		r.node.pausedMailboxes = append(r.node.pausedMailboxes, r)
		return
	}

	r.run()
	if l.sim.processingCosts == nil {
		l.sim.raftChecker.checkReplicasOnNode(r.node)
	}
}

// await runs the simulation until cond holds, and reports whether that happened within limit.
func (l *eventLoop) await(limit time.Duration, cond func() bool) bool {
	for end := l.now + limit; l.sim.violation == nil; {
		if cond() {
			return true
		}
		if l.now >= end {
			return false
		}
		l.runUntil(l.now + awaitPollInterval)
	}
	return false
}

const awaitPollInterval = 20 * time.Millisecond
