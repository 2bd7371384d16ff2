package load

import (
	"sync"
	"time"
)

// noSlot terminates a linked list of slots.
const noSlot = -1

// inFlightSlot tracks one record in flight.
type inFlightSlot struct {
	sequence   uint64
	appendedAt time.Duration // time of the Append call, relative to the start of the load
	next       int32         // next slot in the partition's queue or in the free list
}

// inFlightWindow tracks one client's records in flight in a fixed number of slots. The client waits
// when no slot is free. Each partition has its own queue of slots, because its acknowledgments
// arrive in order or nearly so.
type inFlightWindow struct {
	mu                     sync.Mutex
	slots                  []inFlightSlot
	freeListHead           int32
	queueHeads, queueTails []int32       // head and tail of each partition's queue
	slotFreed              chan struct{} // signals that a slot became free; capacity 1
}

func newInFlightWindow(size, partitions int) *inFlightWindow {
	w := &inFlightWindow{slots: make([]inFlightSlot, size), queueHeads: make([]int32, partitions), queueTails: make([]int32, partitions), slotFreed: make(chan struct{}, 1)}
	for i := range w.slots {
		w.slots[i].next = int32(i + 1)
	}
	w.slots[size-1].next = noSlot
	for p := range w.queueHeads {
		w.queueHeads[p], w.queueTails[p] = noSlot, noSlot
	}
	return w
}

// full reports whether all slots are in use. Only the generator's goroutine adds records, so for
// that goroutine a free slot stays free until it calls add.
func (w *inFlightWindow) full() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.freeListHead == noSlot
}

// add records an append and reports whether it is the partition's only record in flight. The caller
// must have checked that the window is not full.
func (w *inFlightWindow) add(partition int, sequence uint64, start time.Duration) (only bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := w.freeListHead
	s := &w.slots[i]
	w.freeListHead = s.next
	*s = inFlightSlot{sequence: sequence, appendedAt: start, next: noSlot}
	if last := w.queueTails[partition]; last != noSlot {
		w.slots[last].next = i
	} else {
		w.queueHeads[partition] = i
		only = true
	}
	w.queueTails[partition] = i
	return only
}

// completeOldest removes up to n of the partition's oldest records and calls visit for each, with
// the lock held. It returns the number removed and whether the partition's queue is now empty.
func (w *inFlightWindow) completeOldest(partition, n int, visit func(*inFlightSlot)) (taken int, empty bool) {
	w.mu.Lock()
	head, tail := w.queueHeads[partition], int32(noSlot)
	for i := head; i != noSlot && taken < n; i = w.slots[i].next {
		visit(&w.slots[i])
		tail = i
		taken++
	}
	if taken > 0 {
		w.queueHeads[partition] = w.slots[tail].next
		if w.queueHeads[partition] == noSlot {
			w.queueTails[partition] = noSlot
		}
		w.slots[tail].next, w.freeListHead = w.freeListHead, head
	}
	empty = w.queueHeads[partition] == noSlot
	w.mu.Unlock()
	w.signalSlotFreed()
	return taken, empty
}

// completeOne removes the record with the given sequence number from any position in the
// partition's queue and calls visit for it. It returns the number removed (0 or 1) and whether the
// queue is now empty.
func (w *inFlightWindow) completeOne(partition int, sequence uint64, visit func(*inFlightSlot)) (taken int, empty bool) {
	w.mu.Lock()
	before := int32(noSlot)
	i := w.queueHeads[partition]
	for i != noSlot && w.slots[i].sequence != sequence {
		before, i = i, w.slots[i].next
	}
	if i != noSlot {
		visit(&w.slots[i])
		taken = 1
		w.unlink(partition, before, i)
		w.slots[i].next, w.freeListHead = w.freeListHead, i
	}
	empty = w.queueHeads[partition] == noSlot
	w.mu.Unlock()
	w.signalSlotFreed()
	return taken, empty
}

// unlink removes slot i from the partition's queue. before is the slot that precedes it.
func (w *inFlightWindow) unlink(partition int, before, i int32) {
	if before == noSlot {
		w.queueHeads[partition] = w.slots[i].next
	} else {
		w.slots[before].next = w.slots[i].next
	}
	if w.queueTails[partition] == i {
		w.queueTails[partition] = before
	}
}

func (w *inFlightWindow) signalSlotFreed() {
	select {
	case w.slotFreed <- struct{}{}:
	default:
	}
}
