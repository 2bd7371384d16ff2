package actors

import (
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Watcher receives the notifications of a [Watch].
type Watcher interface {
	// ReplicaChanged notifies the watcher of a change. It runs on the goroutine of the replica or
	// of the Responder. It must not block or call methods of the PublishedStatus.
	//
	// visible reports whether readers can already observe the change. If it is true, the watch has
	// ended. If it is false, the replica is about to apply entries. It may acknowledge their
	// records to producers before the records can be read from the store.
	ReplicaChanged(visible bool)
}

// Watch is a subscription to the next change of a replica that matters to a consumer. Such a change
// is a write to the state machine, a change of leadership or of Status.InSync, a failure or a stop.
// Registering a watch sends no message to an idle replica, so a consumer can watch thousands of
// them cheaply.
//
// A watch ends as soon as one change can be observed by readers, so an abandoned watch costs the
// replica at most one change's notifications. A Watch must be registered with at most one PublishedStatus at
// a time.
type Watch struct {
	Watcher Watcher
	// ReadsRecent ends the watch as soon as new records are in PublishedStatus.Recent. The watcher must
	// then use ConsumerBounds instead of StoredBounds.
	ReadsRecent bool

	active     bool
	prev, next *Watch
}

// StoredBounds is the range of offsets that can be read from a replica's store.
type StoredBounds struct {
	LogStart, LastStable, HighWatermark raftcore.Offset
	// Current is true if the bounds are up to date. It is false while a state machine write is in
	// flight, because the store may already hold newer bounds.
	Current bool
}

// watchList holds the subscriptions to changes of a replica. It also holds the state that
// subscribers need and that is not part of Status, such as the offsets that can be read from the
// store.
type watchList struct {
	mu             sync.Mutex
	first          *Watch
	length         int
	bounds         StoredBounds
	writesInFlight int // state machine writes that have not completed
	// isApplying is set while the replica may have acknowledged records that are not published yet.
	isApplying bool
	stopped    bool

	// hadReaders is set by each new watch or waiting read, and is cleared by takeHadReaders.
	hadReaders atomic.Bool
}

// Watch registers w, unless it is registered already. To avoid missing a change, the caller must
// read the replica's state after this call.
func (b *PublishedStatus) Watch(w *Watch) {
	b.watches.add(w)
	if b.watches.hadReaders.Swap(true) {
		return
	}

	// Let a follower with uncommitted entries ask its leader for the commit index.
	s, mailbox := b.Load(), b.mailbox.Load()
	if s != nil && mailbox != nil && s.Role == raftcore.Follower && s.Last > s.Commit {
		mailbox.PostUserMessage(loopIterationRequest{})
	}
}

func (l *watchList) add(w *Watch) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if w.active {
		return
	}

	w.active = true
	w.next = l.first
	if w.next != nil {
		w.next.prev = w
	}

	l.first = w
	l.length++
}

// Unwatch ends w, unless it has ended already. Its Watcher is not called after Unwatch returns.
func (b *PublishedStatus) Unwatch(w *Watch) { b.watches.cancel(w) }

// WatchShareGroups registers w for the next change of leadership, or the next change of locks or
// delivery state that may make a record available. Ordinary watches are not notified of the latter.
func (b *PublishedStatus) WatchShareGroups(w *Watch) { b.shareWatches.add(w) }

// UnwatchShareGroups is like Unwatch, for WatchShareGroups.
func (b *PublishedStatus) UnwatchShareGroups(w *Watch) { b.shareWatches.cancel(w) }

func (l *watchList) cancel(w *Watch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.active {
		l.remove(w)
	}
}

// StoredBounds returns the range of readable offsets as of the last completed state machine write.
func (b *PublishedStatus) StoredBounds() StoredBounds {
	l := &b.watches
	l.mu.Lock()
	defer l.mu.Unlock()
	bounds := l.bounds
	bounds.Current = l.writesInFlight == 0
	return bounds
}

// Stopped reports whether the replica has stopped. Its last Status is then out of date.
func (b *PublishedStatus) Stopped() bool {
	b.watches.mu.Lock()
	defer b.watches.mu.Unlock()
	return b.watches.stopped
}

func (l *watchList) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.length
}

// takeHadReaders reports whether a watch is registered, or a reader has come since the last call.
func (l *watchList) takeHadReaders() bool {
	if !l.hadReaders.Load() {
		return false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.hadReaders.Store(l.length > 0)
	return true
}

// beginWrite records that a state machine write is starting, and notifies the watchers. Call it
// before replying to the proposals that the write applies.
func (l *watchList) beginWrite() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writesInFlight++
	l.isApplying = true
	for w := l.first; w != nil; w = w.next {
		w.Watcher.ReplicaChanged(false)
	}
}

// endApply records that the replica has published the entries of the latest write.
func (l *watchList) endApply(hasRecentRecords bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isApplying = false

	for w := l.first; w != nil && hasRecentRecords; {
		next := w.next
		if w.ReadsRecent {
			l.remove(w)
			w.Watcher.ReplicaChanged(true)
		}
		w = next
	}
}

// endWrite records that the oldest state machine write in flight has completed. It also ends the watches
// that were renewed after endApply, because their readers may have needed the store.
func (l *watchList) endWrite(b StoredBounds) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writesInFlight--
	l.bounds = b
	l.notifyAndRemoveAll()
}

// resetBounds records the readable offset range of a state machine that was loaded from the store.
func (l *watchList) resetBounds(b StoredBounds) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bounds = b
	l.notifyAndRemoveAll()
}

func (l *watchList) markStopped() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = true
	l.notifyAndRemoveAll()
}

// notifyIfLeadershipChanged ends all watches if the new status affects the replica's ability to
// serve consumers. That is the case if Leader, Term, AppliedTerm, Failure or InSync has changed.
func (l *watchList) notifyIfLeadershipChanged(before, after *Status) {
	if before != nil && before.Leader == after.Leader && before.Term == after.Term &&
		before.AppliedTerm == after.AppliedTerm && before.Failure == after.Failure && before.InSync == after.InSync {
		return
	}
	l.notify()
}

func (l *watchList) notify() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.notifyAndRemoveAll()
}

// notifyAndRemoveAll ends all watches. The caller must hold l.mu.
func (l *watchList) notifyAndRemoveAll() {
	for w := l.first; w != nil; w = l.first {
		l.remove(w)
		w.Watcher.ReplicaChanged(true)
	}
}

// remove unlinks an active watch. The caller must hold l.mu.
func (l *watchList) remove(w *Watch) {
	if w.prev == nil {
		l.first = w.next
	} else {
		w.prev.next = w.next
	}

	if w.next != nil {
		w.next.prev = w.prev
	}

	w.active = false
	w.prev = nil
	w.next = nil
	l.length--
}
