package actors

import "slices"

// readWaiters holds the long polls that wait for records which are not readable yet.
type readWaiters struct {
	readableBounds StoredBounds
	waitingReads   []WaitReadableRequest
}

func (r *readWaiters) isReadable(w WaitReadableRequest) bool {
	return w.Offset < r.readableBounds.LastStable || !w.WaitForLastStable && w.Offset < r.readableBounds.HighWatermark
}

// addWaiter registers w, or replies immediately if its offset is already readable.
func (r *readWaiters) addWaiter(w WaitReadableRequest) {
	if r.isReadable(w) {
		w.Reply <- nil
		return
	}
	r.waitingReads = append(r.waitingReads, w)
}

func (r *readWaiters) cancelWaiter(id uint64) {
	r.waitingReads = slices.DeleteFunc(r.waitingReads, func(w WaitReadableRequest) bool { return w.ID == id })
}

func (r *readWaiters) setReadableBounds(b StoredBounds) {
	r.readableBounds = b
	r.waitingReads = slices.DeleteFunc(r.waitingReads, func(w WaitReadableRequest) bool {
		if !r.isReadable(w) {
			return false
		}
		w.Reply <- nil
		return true
	})
}

// advanceTicks does nothing. Readers enforce their own deadlines by sending CancelWaitReadable.
func (r *readWaiters) advanceTicks(int) {}

// hasPendingWork always returns false. Readers that wait for the next record do not prevent the
// Raft group from quiescing.
func (r *readWaiters) hasPendingWork() bool { return false }

func (r *readWaiters) shutdown() {
	for _, w := range r.waitingReads {
		w.Reply <- ErrStopped
	}
	r.waitingReads = nil
}
