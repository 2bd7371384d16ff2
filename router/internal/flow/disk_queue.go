package flow

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These limits control the disk queue.
const (
	// dispatchedBytesMin is the lower bound of the dispatch window. It gives an idle log enough
	// work to measure its write rate. A larger append is dispatched when no other is outstanding.
	dispatchedBytesMin = 8 << 20
	// dispatchedDivisor caps the dispatch window at a quarter of the node's admission limit,
	// however fast the log is.
	dispatchedDivisor = 4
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
// Invariant: only one goroutine at a time takes from the queue, and waiting is 0 only after every
// queued append has been dispatched. Appends are therefore never reordered.
type diskQueue struct {
	core            Core
	windowTime      time.Duration // a quarter of an election timeout
	windowBytesMax  int64         // upper bound of the window; followers buffer this much per leader
	dispatchedBytes atomic.Int64  // bytes dispatched and not yet released
	waiting         atomic.Int64  // appends that are queued or being dispatched from the queue
	pumpCalls       atomic.Int32  // calls to pump that the running pump has not handled yet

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
	if q.waiting.Load() == 0 && bytes <= q.freeBytes() {
		q.dispatch(ps)
		return
	}
	q.waiting.Add(int64(len(ps)))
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
		case p.delivered.Load():
			actors.End(&p.Msg, actors.ErrOutcomeUnknown)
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

// released removes a completed proposal from the window and dispatches the queued appends that now
// fit.
func (q *diskQueue) released(p *Proposal) {
	q.dispatchedBytes.Add(-p.Bytes)
	if q.waiting.Load() > 0 {
		q.pump()
	}
}

// pump dispatches queued appends while they fit in the window. If a pump is already running,
// possibly higher up the same call stack, this call only makes that pump check the queue again.
func (q *diskQueue) pump() {
	if q.pumpCalls.Add(1) > 1 {
		return
	}
	for {
		calls := q.pumpCalls.Load()
		for ps := q.take(); len(ps) > 0; ps = q.take() {
			q.dispatch(ps)
			q.waiting.Add(-int64(len(ps)))
		}
		if q.pumpCalls.Add(-calls) == 0 {
			return
		}
	}
}

// take removes and returns the leading appends that fit in the window. Abandoned appends among them
// do not count against it.
func (q *diskQueue) take() []*Proposal {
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

// expire rejects the appends that have been queued longer than queueTimeout, and all later appends
// for the same partitions. The later ones would only be rejected for a sequence gap after being
// written.
func (q *diskQueue) expire(now time.Time) {
	for _, p := range q.findExpired(now.Add(-queueTimeout)) {
		if q.markDispatched(p) {
			actors.End(&p.Msg, reason.Errorf(reason.Overloaded, "the append waited more than %v for the partition leader's disk; retry later", queueTimeout))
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
