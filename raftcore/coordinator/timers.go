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
	fire           func()
}

// scheduleAfter schedules fire to run in millis milliseconds. Timers cannot be canceled, so fire
// must check that it is still needed.
func (a *timerQueue) scheduleAfter(millis int64, fire func()) {
	a.lastTimerSeq++
	heap.Push(&a.heap, timer{a.nowMillis + millis, a.lastTimerSeq, fire})
}

// advanceAndFireTimers moves the clock forward and runs the callbacks that are due.
func (a *timerQueue) advanceAndFireTimers(millis int64) {
	a.nowMillis += millis
	for len(a.heap) > 0 && a.heap[0].deadlineMillis <= a.nowMillis {
		heap.Pop(&a.heap).(timer).fire()
	}
}

type timerHeap []timer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].deadlineMillis, h[j].deadlineMillis),
		cmp.Compare(h[i].scheduleOrder, h[j].scheduleOrder)) < 0
}

func (h timerHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *timerHeap) Push(x any)   { *h = append(*h, x.(timer)) }

func (h *timerHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = timer{}
	*h = old[:len(old)-1]
	return last
}
