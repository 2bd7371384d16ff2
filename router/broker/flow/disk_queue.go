package flow

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These constants configure the dispatch window, which limits the bytes of appends that have been
// sent to the replicas but have not completed. Further appends wait in a queue.
const (
	// dispatchWindowBytesMin is the smallest dispatch window (the limit on bytes sent to replicas
	// but not yet completed). The window normally grows with the log's measured write rate. The
	// minimum lets an idle log receive enough appends to measure that rate. An append that is
	// larger than the window is sent alone.
	dispatchWindowBytesMin = 8 << 20
	// dispatchWindowLimitDivisor caps the dispatch window, however fast the disk is. The window is
	// at most the node's limit on in-flight append bytes, divided by this number.
	dispatchWindowLimitDivisor = 4
	// diskQueueTimeout is the longest that an append waits for the disk. It is shorter than the
	// clients' request timeout, so that an append is not written after its client has given up and
	// resent it.
	diskQueueTimeout = 5 * time.Second
)

// diskBackpressureQueue delays appends while the disk is busy. It limits the bytes of appends that
// have been sent to replicas but have not completed. This limit, the dispatch window, is the amount
// that the log can write in a quarter of an election timeout.
//
// Without the limit, Raft votes and follower appends would wait behind a long backlog, because the
// disk writes in arrival order. Excess appends are queued rather than rejected, because clients
// would resend them for as long as the overload lasts.
//
// Appends are never reordered. Only one goroutine at a time takes from the queue, and queuedCount
// is 0 only after every queued append has been dispatched.
type diskBackpressureQueue struct {
	dispatcher Dispatcher
	// dispatchWindowDuration is a quarter of an election timeout. The queue lets through only as
	// many uncompleted bytes as the log can write in this time (the dispatch window).
	dispatchWindowDuration time.Duration
	// dispatchWindowBytesMax caps the bytes that are sent to replicas but not yet completed,
	// however fast the disk is. It equals the number of bytes that a follower buffers for each
	// leader.
	dispatchWindowBytesMax int64
	// Bytes of appends that were sent to replicas and have not completed.
	dispatchedBytes atomic.Int64
	queuedCount     atomic.Int64 // appends that are queued or being dispatched from the queue
	// pendingDispatchCalls counts the dispatchQueued calls whose work is not done yet. Only one
	// call runs at a time. Calls that arrive meanwhile just increment the count, and the running
	// call does their work.
	pendingDispatchCalls atomic.Int32

	mu              sync.Mutex
	queuedProposals []*Proposal // appends that wait for the disk, oldest first
}

// dispatchOrEnqueue sends appends to their replicas. It queues them instead if too many bytes are
// already being written to disk, or if earlier appends are queued.
func (q *diskBackpressureQueue) dispatchOrEnqueue(ps ...*Proposal) {
	bytes := int64(0)
	for _, p := range ps {
		bytes += p.Bytes
	}

	if q.queuedCount.Load() == 0 && bytes <= q.freeDispatchWindowBytes() {
		q.sendToReplicas(ps)
		return
	}

	q.queuedCount.Add(int64(len(ps)))
	q.mu.Lock()
	q.queuedProposals = append(q.queuedProposals, ps...)
	q.mu.Unlock()
	q.dispatchQueued()
}

// freeDispatchWindowBytes returns how many more bytes fit in the dispatch window.
func (q *diskBackpressureQueue) freeDispatchWindowBytes() int64 {
	return max(dispatchWindowBytesMin,
		min(q.dispatchWindowBytesMax, q.dispatcher.LogPace()*q.dispatchWindowDuration.Milliseconds()/1000)) -
		q.dispatchedBytes.Load()
}

// sendToReplicas sends proposals to their replicas, skipping those that were abandoned while
// queued.
func (q *diskBackpressureQueue) sendToReplicas(ps []*Proposal) {
	items := make([]dispatch.Routed, 0, len(ps))
	for _, p := range ps {
		switch {
		case !q.markDispatched(p):
		case p.resultDelivered.Load():
			actors.FailRequest(&p.Msg, actors.ErrOutcomeUnknown)
		default:
			items = append(items, dispatch.Routed{Group: p.Replica.Group, Msg: &p.Msg})
		}
	}

	if len(items) > 0 {
		q.dispatcher.Dispatch(items...)
	}
}

// markDispatched adds a proposal's size to dispatchedBytes, and makes the caller responsible for
// completing the proposal. It returns false if the proposal was already dispatched or released.
func (q *diskBackpressureQueue) markDispatched(p *Proposal) bool {
	if !p.lifecycleStage.CompareAndSwap(stageAdmitted, stageDispatched) {
		return false
	}
	q.dispatchedBytes.Add(p.Bytes)
	return true
}

// onProposalReleased subtracts a completed proposal from dispatchedBytes, and dispatches the queued
// appends that now fit in the dispatch window.
func (q *diskBackpressureQueue) onProposalReleased(p *Proposal) {
	q.dispatchedBytes.Add(-p.Bytes)
	if q.queuedCount.Load() > 0 {
		q.dispatchQueued()
	}
}

// dispatchQueued sends queued appends to their replicas until the limit on uncompleted bytes (the
// dispatch window) is reached. If another goroutine is already doing so, dispatchQueued returns
// immediately and makes that goroutine check the queue once more.
func (q *diskBackpressureQueue) dispatchQueued() {
	if q.pendingDispatchCalls.Add(1) > 1 {
		return
	}

	for {
		calls := q.pendingDispatchCalls.Load()
		for ps := q.dequeueProposalsThatFit(); len(ps) > 0; ps = q.dequeueProposalsThatFit() {
			q.sendToReplicas(ps)
			q.queuedCount.Add(-int64(len(ps)))
		}
		if q.pendingDispatchCalls.Add(-calls) == 0 {
			return
		}
	}
}

// dequeueProposalsThatFit removes and returns the oldest appends that fit in the dispatch window
// (the limit on bytes sent to replicas and not yet completed). It also removes appends that have
// already failed, without counting their size.
func (q *diskBackpressureQueue) dequeueProposalsThatFit() []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()

	free := q.freeDispatchWindowBytes()
	alone := q.dispatchedBytes.Load() <= 0
	n := 0
	for ; n < len(q.queuedProposals); n++ {
		p := q.queuedProposals[n]
		if p.lifecycleStage.Load() != stageAdmitted {
			continue
		}
		if p.Bytes > free && !alone {
			break
		}
		free, alone = free-p.Bytes, false
	}

	ps := q.queuedProposals[:n:n]
	q.queuedProposals = q.queuedProposals[n:]
	if len(q.queuedProposals) == 0 {
		q.queuedProposals = nil // drop the backing array so that its proposals can be collected
	}
	return ps
}

// rejectExpiredAppends rejects the appends that have been queued longer than diskQueueTimeout. It
// also rejects later appends to the same partitions. After the rejection, those appends would have
// a gap in their producer's sequence numbers, so they would be written to the Raft log only to
// fail.
func (q *diskBackpressureQueue) rejectExpiredAppends(now time.Time) {
	for _, p := range q.findExpiredProposals(now.Add(-diskQueueTimeout)) {
		if q.markDispatched(p) {
			actors.FailRequest(&p.Msg, reason.Errorf(reason.Overloaded,
				"the append waited more than %v for the partition leader's disk; retry later", diskQueueTimeout))
		}
	}
}

func (q *diskBackpressureQueue) findExpiredProposals(admittedBefore time.Time) (ps []*Proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if len(q.queuedProposals) == 0 || !q.queuedProposals[0].admittedAt.Before(admittedBefore) {
		return nil
	}

	expired := map[*dispatch.ReplicaHandle]bool{}
	for _, p := range q.queuedProposals {
		expired[p.Replica] = expired[p.Replica] || p.admittedAt.Before(admittedBefore)
		if expired[p.Replica] {
			ps = append(ps, p)
		}
	}

	return ps
}
