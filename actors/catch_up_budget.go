package actors

import (
	"cmp"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// catchUpWindowBytesDefault takes a cloud volume 17 ms to write, which bounds the delay for the
	// peer's other writes.
	catchUpWindowBytesDefault = 2 << 20
	// expeditedWindowFactor makes an expedited window as large as the flow control window of a peer
	// connection. Both windows together still fit in the smallest send queue.
	expeditedWindowFactor = 4
	loadsPerWindow        = 8
)

// CatchUpBudget limits the stored entries that a node's replicas have read for one peer, and that
// the peer has not acknowledged yet. Replicas are served in order. The zero value is ready to use,
// and is safe for concurrent use.
type CatchUpBudget struct {
	// WindowBytes is the limit for each peer; 0 means 2 MiB. Followers that are needed for a quorum,
	// or whose lag does not shrink, share a second window of four times that size.
	WindowBytes int

	mu      sync.Mutex
	windows map[catchUpWindowID]*catchUpWindow
}

// catchUpWindowID selects a window. The local node's window is for applying stored entries.
type catchUpWindowID struct {
	node        raftcore.NodeID
	isExpedited bool
}

type catchUpWindow struct {
	budget              *CatchUpBudget
	bytesMax, usedBytes int
	waiting             []*catchUpReservation
}

// catchUpReservation is a claim on a window. The budget's mutex guards its fields.
type catchUpReservation struct {
	window                *catchUpWindow
	bytes                 int
	onGranted             func()
	isGranted, isReleased bool
}

// loadBytes returns how much a replica reads for one reservation.
func (b *CatchUpBudget) loadBytes(id catchUpWindowID) int {
	return b.window(id).bytesMax / loadsPerWindow
}

// reserve queues r for a window. Once r fits, or the window is empty, onGranted runs on any
// goroutine. It must not block.
func (b *CatchUpBudget) reserve(r *catchUpReservation, id catchUpWindowID, bytes int, onGranted func()) {
	w := b.window(id)
	*r = catchUpReservation{window: w, bytes: bytes, onGranted: onGranted}
	w.update(func() { w.waiting = append(w.waiting, r) })
}

func (b *CatchUpBudget) window(id catchUpWindowID) *catchUpWindow {
	b.mu.Lock()
	defer b.mu.Unlock()

	if w := b.windows[id]; w != nil {
		return w
	}

	w := &catchUpWindow{budget: b, bytesMax: cmp.Or(b.WindowBytes, catchUpWindowBytesDefault)}
	if id.isExpedited {
		w.bytesMax *= expeditedWindowFactor
	}
	if b.windows == nil {
		b.windows = map[catchUpWindowID]*catchUpWindow{}
	}
	b.windows[id] = w
	return w
}

// resize replaces the estimate of a granted reservation with the real size.
func (r *catchUpReservation) resize(bytes int) {
	r.window.update(func() {
		if !r.isReleased {
			r.window.usedBytes += bytes - r.bytes
			r.bytes = bytes
		}
	})
}

// release ends the reservation, whether it was granted or not.
func (r *catchUpReservation) release() {
	r.window.update(func() {
		if r.isGranted && !r.isReleased {
			r.window.usedBytes -= r.bytes
		}
		r.isReleased = true
	})
}

// releaseIfWaiting ends the reservation unless it was granted, and reports whether it has ended.
func (r *catchUpReservation) releaseIfWaiting() (isReleased bool) {
	r.window.update(func() {
		r.isReleased = r.isReleased || !r.isGranted
		isReleased = r.isReleased
	})
	return isReleased
}

// update runs change under the lock, and then grants the reservations that fit.
func (w *catchUpWindow) update(change func()) {
	w.budget.mu.Lock()
	change()

	var granted []func()
	for len(w.waiting) > 0 {
		r := w.waiting[0]
		if !r.isReleased {
			if w.usedBytes > 0 && w.usedBytes+r.bytes > w.bytesMax {
				break
			}

			r.isGranted = true
			w.usedBytes += r.bytes
			granted = append(granted, r.onGranted)
		}

		w.waiting[0] = nil
		w.waiting = w.waiting[1:]
	}
	w.budget.mu.Unlock()

	for _, onGranted := range granted {
		onGranted()
	}
}
