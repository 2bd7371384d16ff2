package coordinator

import (
	"cmp"
	"container/heap"
)

// timerQueue runs callbacks on a logical clock, in deadline order. Callbacks with the same deadline
// run in the order in which they were scheduled.
type timerQueue struct {
	nowMillis    int64 // milliseconds since this replica became leader, advanced by ticks
	lastTimerSeq uint64
	heap         timerHeap
}

type timer struct {
	deadlineMillis int64
	scheduleOrder  uint64
	fire           func() // nil once the timer has left the queue
	heapIndex      int
}

// scheduleAfter schedules fire to run in millis milliseconds.
func (a *timerQueue) scheduleAfter(millis int64, fire func()) *timer {
	a.lastTimerSeq++
	t := &timer{deadlineMillis: a.nowMillis + millis, scheduleOrder: a.lastTimerSeq, fire: fire}
	heap.Push(&a.heap, t)
	return t
}

// cancel stops the timers that are not nil and have not fired. A timer can last an hour, and would
// keep its member or consumer group in memory for that long.
func (a *timerQueue) cancel(timers ...*timer) {
	for _, t := range timers {
		if t != nil && t.fire != nil {
			heap.Remove(&a.heap, t.heapIndex)
			t.fire = nil
		}
	}
}

// advanceAndFireTimers moves the clock forward and runs the callbacks that are due.
func (a *timerQueue) advanceAndFireTimers(millis int64) {
	a.nowMillis += millis
	for len(a.heap) > 0 && a.heap[0].deadlineMillis <= a.nowMillis {
		fire := a.heap[0].fire
		a.cancel(a.heap[0])
		fire()
	}
}

type timerHeap []*timer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].deadlineMillis, h[j].deadlineMillis),
		cmp.Compare(h[i].scheduleOrder, h[j].scheduleOrder)) < 0
}

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *timerHeap) Push(x any) {
	t := x.(*timer)
	t.heapIndex = len(*h)
	*h = append(*h, t)
}

func (h *timerHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return last
}
