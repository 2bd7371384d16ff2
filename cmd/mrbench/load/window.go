package load

import (
	"sync"
	"time"
)

// noSlot terminates a linked list of slots.
const noSlot = -1

// slot tracks one record in flight.
type slot struct {
	sequence uint64
	start    time.Duration // time of the Append call, relative to the start of the load
	next     int32         // next slot in the partition's queue or in the free list
}

// window tracks one client's records in flight in a fixed number of slots. The client waits when no
// slot is free. Each partition has its own queue of slots, because its acknowledgments arrive in
// order or nearly so.
type window struct {
	mu          sync.Mutex
	slots       []slot
	free        int32
	first, last []int32       // head and tail of each partition's queue
	slotFreed   chan struct{} // signals that a slot became free; capacity 1
}

func newWindow(size, partitions int) *window {
	w := &window{slots: make([]slot, size), first: make([]int32, partitions), last: make([]int32, partitions), slotFreed: make(chan struct{}, 1)}
	for i := range w.slots {
		w.slots[i].next = int32(i + 1)
	}
	w.slots[size-1].next = noSlot
	for p := range w.first {
		w.first[p], w.last[p] = noSlot, noSlot
	}
	return w
}

// full reports whether all slots are in use. Only the generator adds records, so a false result
// stays valid until it adds one.
func (w *window) full() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.free == noSlot
}

// add records an append and reports whether it is the partition's only record in flight. The caller
// must have checked that the window is not full.
func (w *window) add(partition int, sequence uint64, start time.Duration) (only bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := w.free
	s := &w.slots[i]
	w.free = s.next
	*s = slot{sequence: sequence, start: start, next: noSlot}
	if last := w.last[partition]; last != noSlot {
		w.slots[last].next = i
	} else {
		w.first[partition] = i
		only = true
	}
	w.last[partition] = i
	return only
}

// complete removes up to n of the partition's oldest records and calls visit for each, with the
// lock held. It returns the number removed and whether the partition's queue is now empty.
func (w *window) complete(partition, n int, visit func(*slot)) (taken int, empty bool) {
	w.mu.Lock()
	head, tail := w.first[partition], int32(noSlot)
	for i := head; i != noSlot && taken < n; i = w.slots[i].next {
		visit(&w.slots[i])
		tail = i
		taken++
	}
	if taken > 0 {
		w.first[partition] = w.slots[tail].next
		if w.first[partition] == noSlot {
			w.last[partition] = noSlot
		}
		w.slots[tail].next, w.free = w.free, head
	}
	empty = w.first[partition] == noSlot
	w.mu.Unlock()
	w.signalSlotFreed()
	return taken, empty
}

// completeOne is like complete, but removes the record with the given sequence number from any
// position in the queue.
func (w *window) completeOne(partition int, sequence uint64, visit func(*slot)) (taken int, empty bool) {
	w.mu.Lock()
	before := int32(noSlot)
	i := w.first[partition]
	for i != noSlot && w.slots[i].sequence != sequence {
		before, i = i, w.slots[i].next
	}
	if i != noSlot {
		visit(&w.slots[i])
		taken = 1
		w.unlink(partition, before, i)
		w.slots[i].next, w.free = w.free, i
	}
	empty = w.first[partition] == noSlot
	w.mu.Unlock()
	w.signalSlotFreed()
	return taken, empty
}

// unlink removes slot i from the partition's queue. before is the slot that precedes it.
func (w *window) unlink(partition int, before, i int32) {
	if before == noSlot {
		w.first[partition] = w.slots[i].next
	} else {
		w.slots[before].next = w.slots[i].next
	}
	if w.last[partition] == i {
		w.last[partition] = before
	}
}

func (w *window) signalSlotFreed() {
	select {
	case w.slotFreed <- struct{}{}:
	default:
	}
}
