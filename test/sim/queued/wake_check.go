package queued

import (
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// waiter is a fetch that waits. It checks that no record becomes available during
// Reservation.IdleMillis, unless one of its watches is notified.
type waiter struct {
	replica
	status          *actors.PublishedStatus
	records, locks  actors.Watch
	isNotified      bool
	firstRangesMax  int
	idleUntilMillis int64 // 0 until the first response
}

// ReplicaChanged implements actors.Watcher.
func (w *waiter) ReplicaChanged(isVisible bool) { w.isNotified = w.isNotified || isVisible }

func (w *Workload) checkWakeupsLoop() {
	t := w.randomTarget()
	w.runOnReplica(w.Leader(t.group), t, replica.startWaiter)
	w.afterUpTo(600*time.Millisecond, w.checkWakeupsLoop)
}

func (r replica) startWaiter() {
	// A jump of the clock can end a delay early. At the limit of locks, an accept makes room for
	// another lock immediately, but notifies only after its commit.
	published := r.node.PublishedStatus(r.group)
	if published == nil || r.ClockErrorMillis() > 0 || r.subscription.Settings.LocksMax < int64(len(r.records)) {
		return
	}

	w := &waiter{replica: r, status: published, firstRangesMax: r.currentRangesMax()}
	w.records.Watcher = w
	w.locks.Watcher = w
	published.Watch(&w.records)
	published.WatchShareGroups(&w.locks)
	w.probe()
}

func (w *waiter) probe() {
	if !w.node.IsRunning() || w.currentRangesMax() != w.firstRangesMax {
		return
	}

	request := new(share.Reserve)
	request.Reply = func(res share.Reservation, err error) {
		isServed := w.receive(request, err)
		if w.idleUntilMillis == 0 {
			w.idleUntilMillis = w.NowMillis() + min(res.IdleMillis, lockMillis)*9/10 // allows for drift
		}
		if !isServed || w.isNotified || w.NowMillis() >= w.idleUntilMillis {
			return
		}

		w.CountEvent(IdlePeriodChecked)

		// At the limit of ranges, a deletion of records makes room before the end of its write notifies.
		if res.HasAvailable && w.status.StoredBounds().Current {
			w.failf("a waiting fetch is not woken", "it would wait for another %d ms", w.idleUntilMillis-w.NowMillis())
		}
		w.afterUpTo(100*time.Millisecond, w.probe)
	}
	w.send(request)
}
