package transport

// fifo is a first-in, first-out queue. Each item has a fixed sequence number, counted from the
// first item ever pushed.
type fifo[T any] struct {
	items       []T
	head        int
	poppedCount uint64
}

func (q *fifo[T]) len() int { return len(q.items) - q.head }

// push appends v and returns its sequence number.
func (q *fifo[T]) push(v T) uint64 {
	q.items = append(q.items, v)
	return q.poppedCount + uint64(q.len()) - 1
}

// at returns the item with the given sequence number, which must still be in the queue.
func (q *fifo[T]) at(number uint64) *T { return &q.items[q.head+int(number-q.poppedCount)] }

// front returns the oldest item. The queue must not be empty.
func (q *fifo[T]) front() *T { return &q.items[q.head] }

func (q *fifo[T]) pop() T {
	var zero T
	v := q.items[q.head]
	q.items[q.head] = zero
	q.head++
	q.poppedCount++
	q.compact()
	return v
}

// compact releases unused space in q.items. If the queue is empty, it resets the slice, or frees it
// if it has grown very large. If many items have been popped and they outnumber the remaining ones,
// it moves the remaining items to the front.
func (q *fifo[T]) compact() {
	switch {
	case q.len() == 0 && cap(q.items) > fifoRetainedCapacityMax:
		q.items = nil
		q.head = 0
	case q.len() == 0:
		q.items = q.items[:0]
		q.head = 0
	case q.head >= fifoCompactionThreshold && q.head > q.len():
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items = q.items[:n]
		q.head = 0
	}
}

// coalescingQueue is a FIFO queue in which a new value replaces the queued value with the same key.
type coalescingQueue[K comparable, V any] struct {
	queue    fifo[keyValue[K, V]]
	seqByKey map[K]uint64
}

type keyValue[K comparable, V any] struct {
	key   K
	value V
}

func (q *coalescingQueue[K, V]) len() int { return q.queue.len() }

func (q *coalescingQueue[K, V]) has(key K) bool {
	_, ok := q.seqByKey[key]
	return ok
}

// put stores v and returns the queued value that it replaced, if any.
func (q *coalescingQueue[K, V]) put(key K, v V) (old V, replaced bool) {
	if number, ok := q.seqByKey[key]; ok {
		item := q.queue.at(number)
		old = item.value
		item.value = v
		return old, true
	}

	if q.seqByKey == nil {
		q.seqByKey = make(map[K]uint64)
	}

	q.seqByKey[key] = q.queue.push(keyValue[K, V]{key, v})
	return old, false
}

// pop removes and returns the oldest value.
//
// It deletes keys from seqByKey one by one, which is cheaper than clearing the map each time the
// queue becomes empty. That happens for every frame, and clearing takes time proportional to the
// largest size that the map ever had.
func (q *coalescingQueue[K, V]) pop() V {
	item := q.queue.pop()
	delete(q.seqByKey, item.key)
	return item.value
}
