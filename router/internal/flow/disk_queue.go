package flow

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These constants size the dispatch window, which is the number of bytes that may be outstanding at
// the replicas, and limit how long appends wait for it.
const (
	// dispatchedBytesMin is the smallest dispatch window. It gives an idle log enough work to
	// measure its write rate. An append that is larger than the window is dispatched alone.
	dispatchedBytesMin = 8 << 20
	// dispatchWindowDivisor caps the dispatch window at a quarter of the node's admission limit,
	// however fast the log is.
	dispatchWindowDivisor = 4
	// queueTimeout is shorter than the clients' request timeout, so that a queued append is not
	// written after its client has given up and resent it.
	queueTimeout = 5 * time.Second
)

// diskQueue holds back admitted appends that the log could not write soon. It dispatches appends to
// their replicas only while the outstanding bytes fit in a window: the amount that the log writes
// in a quarter of an election timeout.
//
// Dispatching more would delay votes and follower appends, because the disk writes in arrival
// order. Rejecting the excess instead would make clients resend the same bytes for as long as the
// load exceeds the log's throughput.
//
// Invariant: only one goroutine at a time takes from the queue, and queuedCount is 0 only after
// every queued append has been dispatched. Appends are therefore never reordered.
type diskQueue struct {
	core             Core
	windowTime       time.Duration // a quarter of an election timeout
	windowBytesMax   int64         // followers buffer this much per leader
	dispatchedBytes  atomic.Int64  // bytes dispatched and not yet released
	queuedCount      atomic.Int64  // appends that are queued or being dispatched from the queue
	pendingPumpCalls atomic.Int32  // calls to pump that the active call must still handle

	mu    sync.Mutex
	queue []*Proposal // oldest first
}

// send dispatches admitted appends, or queues them if the window is full or earlier appends are
// waiting.
func (q *diskQueue) send(ps ...*Proposal) {
	bytes := int64(0)
	for _, p := range ps {
		bytes += p.Bytes
	}
	if q.queuedCount.Load() == 0 && bytes <= q.freeBytes() {
		q.dispatch(ps)
		return
	}
	q.queuedCount.Add(int64(len(ps)))
	q.mu.Lock()
	q.queue = append(q.queue, ps...)
	q.mu.Unlock()
	q.pump()
}

// freeBytes returns how many more bytes fit in the dispatch window.
func (q *diskQueue) freeBytes() int64 {
	return max(dispatchedBytesMin, min(q.windowBytesMax, q.core.LogPace()*q.windowTime.Milliseconds()/1000)) - q.dispatchedBytes.Load()
}

// dispatch sends proposals to their replicas, skipping those that were abandoned while queued.
func (q *diskQueue) dispatch(ps []*Proposal) {
	items := make([]dispatch.Routed, 0, len(ps))
	for _, p := range ps {
		switch {
		case !q.markDispatched(p):
		case p.resultDelivered.Load():
			actors.FailRequest(&p.Msg, actors.ErrOutcomeUnknown)
		default:
			items = append(items, dispatch.Routed{Group: p.Hosted.Group, Msg: &p.Msg})
		}
	}
	if len(items) > 0 {
		q.core.Dispatch(items...)
	}
}

// markDispatched moves a proposal to stageDispatched, or returns false if it has already left
// stageAdmitted. On success, the caller alone is responsible for completing the proposal.
func (q *diskQueue) markDispatched(p *Proposal) bool {
	if !p.stage.CompareAndSwap(stageAdmitted, stageDispatched) {
		return false
	}
	q.dispatchedBytes.Add(p.Bytes)
	return true
}

// onReleased removes a completed proposal from the window and dispatches the queued appends that
// now fit.
func (q *diskQueue) onReleased(p *Proposal) {
	q.dispatchedBytes.Add(-p.Bytes)
	if q.queuedCount.Load() > 0 {
		q.pump()
	}
}

// pump dispatches queued appends while they fit in the window. Only one call is active at a time. A
// concurrent or reentrant call returns immediately and makes the active call check the queue again.
func (q *diskQueue) pump() {
	if q.pendingPumpCalls.Add(1) > 1 {
		return
	}
	for {
		calls := q.pendingPumpCalls.Load()
		for ps := q.dequeueFitting(); len(ps) > 0; ps = q.dequeueFitting() {
			q.dispatch(ps)
			q.queuedCount.Add(-int64(len(ps)))
		}
		if q.pendingPumpCalls.Add(-calls) == 0 {
			return
		}
	}
}

// dequeueFitting removes and returns the oldest appends that fit in the dispatch window. Abandoned
// appends are returned too, but take up no space in the window.
func (q *diskQueue) dequeueFitting() []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	free, alone := q.freeBytes(), q.dispatchedBytes.Load() <= 0
	n := 0
	for ; n < len(q.queue); n++ {
		p := q.queue[n]
		if p.stage.Load() != stageAdmitted {
			continue
		}
		if p.Bytes > free && !alone {
			break
		}
		free, alone = free-p.Bytes, false
	}
	ps := q.queue[:n:n]
	if q.queue = q.queue[n:]; len(q.queue) == 0 {
		q.queue = nil // drop the backing array so that its proposals can be collected
	}
	return ps
}

// expire rejects the appends that have been queued longer than queueTimeout. It also rejects later
// appends to the same partitions, because they would be written only to fail with a sequence gap.
func (q *diskQueue) expire(now time.Time) {
	for _, p := range q.findExpired(now.Add(-queueTimeout)) {
		if q.markDispatched(p) {
			actors.FailRequest(&p.Msg, reason.Errorf(reason.Overloaded, "the append waited more than %v for the partition leader's disk; retry later", queueTimeout))
		}
	}
}

func (q *diskQueue) findExpired(before time.Time) (ps []*Proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 || !q.queue[0].admittedAt.Before(before) {
		return nil
	}
	expired := map[*dispatch.Hosted]bool{}
	for _, p := range q.queue {
		if expired[p.Hosted] = expired[p.Hosted] || p.admittedAt.Before(before); expired[p.Hosted] {
			ps = append(ps, p)
		}
	}
	return ps
}
