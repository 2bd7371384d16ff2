package load

import (
	"sync"
	"time"
)

// noSlotIndex terminates a linked list of slots.
const noSlotIndex = -1

// inFlightSlot tracks one record in flight.
type inFlightSlot struct {
	sequence      uint64
	appendedAt    time.Duration // time of the Append call, relative to the start of the benchmark
	nextSlotIndex int32         // next slot in the partition's queue or in the free list
}

// inFlightWindow tracks one client's unacknowledged records in a fixed number of slots. The client
// waits when no slot is free. The slots in use form one queue per partition, because a partition's
// acknowledgments arrive in order.
type inFlightWindow struct {
	mu                                       sync.Mutex
	slots                                    []inFlightSlot
	freeListHead                             int32
	headSlotByPartition, tailSlotByPartition []int32       // head and tail of each partition's queue
	slotFreed                                chan struct{} // signals that a slot became free; capacity 1
}

func newInFlightWindow(size, partitions int) *inFlightWindow {
	w := &inFlightWindow{
		slots:               make([]inFlightSlot, size),
		headSlotByPartition: make([]int32, partitions),
		tailSlotByPartition: make([]int32, partitions),
		slotFreed:           make(chan struct{}, 1),
	}
	for i := range w.slots {
		w.slots[i].nextSlotIndex = int32(i + 1)
	}

	w.slots[size-1].nextSlotIndex = noSlotIndex
	for p := range w.headSlotByPartition {
		w.headSlotByPartition[p] = noSlotIndex
		w.tailSlotByPartition[p] = noSlotIndex
	}
	return w
}

// isFull reports whether the limit on in-flight records has been reached. Only one goroutine adds
// records. If isFull returns false to that goroutine, it can therefore safely add one record.
func (w *inFlightWindow) isFull() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.freeListHead == noSlotIndex
}

// add adds a newly appended record to the window of in-flight records. It reports whether the
// record is the only one in flight for its partition. The caller must have checked that the window
// is not full.
func (w *inFlightWindow) add(partition int, sequence uint64, appendedAt time.Duration) (queueWasEmpty bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	i := w.freeListHead
	s := &w.slots[i]
	w.freeListHead = s.nextSlotIndex
	*s = inFlightSlot{sequence: sequence, appendedAt: appendedAt, nextSlotIndex: noSlotIndex}

	if last := w.tailSlotByPartition[partition]; last != noSlotIndex {
		w.slots[last].nextSlotIndex = i
	} else {
		w.headSlotByPartition[partition] = i
		queueWasEmpty = true
	}

	w.tailSlotByPartition[partition] = i
	return queueWasEmpty
}

// removeOldest removes up to n of the partition's oldest records and calls visit for each, with
// the lock held. It returns the number removed and whether the partition's queue is now empty.
func (w *inFlightWindow) removeOldest(partition, n int, visit func(*inFlightSlot)) (removed int, queueEmpty bool) {
	w.mu.Lock()
	head := w.headSlotByPartition[partition]
	tail := int32(noSlotIndex)
	for i := head; i != noSlotIndex && removed < n; i = w.slots[i].nextSlotIndex {
		visit(&w.slots[i])
		tail = i
		removed++
	}

	if removed > 0 {
		w.headSlotByPartition[partition] = w.slots[tail].nextSlotIndex
		if w.headSlotByPartition[partition] == noSlotIndex {
			w.tailSlotByPartition[partition] = noSlotIndex
		}
		w.slots[tail].nextSlotIndex = w.freeListHead
		w.freeListHead = head
	}

	queueEmpty = w.headSlotByPartition[partition] == noSlotIndex
	w.mu.Unlock()

	w.signalSlotFreed()
	return removed, queueEmpty
}

func (w *inFlightWindow) signalSlotFreed() {
	select {
	case w.slotFreed <- struct{}{}:
	default:
	}
}
