package transport

import (
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// sendQueue adds a lock to an Outbox and wakes the sender goroutine that drains it. Adding a
// message takes the lock once and signals the sender only if it is asleep. The first message after
// a flush thus triggers one flush, which also sends all messages added in the meantime.
type sendQueue struct {
	wake chan struct{}

	mu     sync.Mutex
	outbox *Outbox
	// senderAsleep is set by the sender when it finds nothing to do, and cleared by the goroutine
	// that wakes it.
	senderAsleep bool
	// deferredEnvelopes holds the delayed envelopes from SendLater, only the newest for each pair
	// of replicas. A nil value means that a later append made the envelope unnecessary.
	deferredEnvelopes coalescingQueue[replicaPair, *raftv1.Envelope]
	// armTimer schedules a call to flushDeferred. It is called when deferredEnvelopes gets its
	// first envelope.
	armTimer func()
}

// replicaPair identifies the sending and the receiving replica in a group.
type replicaPair struct{ group, from, to uint64 }

func replicaPairOf(e *raftv1.Envelope) replicaPair {
	return replicaPair{e.GetGroupId(), e.GetFromReplica(), e.GetToReplica()}
}

func newSendQueue(l Limits) *sendQueue {
	return &sendQueue{outbox: NewOutbox(l), wake: make(chan struct{}, 1)}
}

func (q *sendQueue) add(e *raftv1.Envelope, traces []trace.Carried) QueueOutcome {
	q.mu.Lock()
	if q.deferredEnvelopes.len() > 0 && isAppend(e) && q.deferredEnvelopes.has(replicaPairOf(e)) {
		q.deferredEnvelopes.put(replicaPairOf(e), nil)
	}
	fate := q.outbox.AddWithTraces(e, traces)
	wakeup := q.claimWakeup()
	q.mu.Unlock()
	q.signal(wakeup)
	return fate
}

// addDeferred queues an envelope that may be delayed. The envelope is discarded if an append
// between the same replicas is added first.
func (q *sendQueue) addDeferred(e *raftv1.Envelope) QueueOutcome {
	q.mu.Lock()
	// While disconnected, queue the envelope without delay, so that it waits for the connection or
	// is reported as lost.
	if q.outbox.state != linkUp {
		q.mu.Unlock()
		return q.add(e, nil)
	}
	defer q.mu.Unlock()
	if q.deferredEnvelopes.len() == 0 {
		q.armTimer()
	}
	if old, _ := q.deferredEnvelopes.put(replicaPairOf(e), e); old != nil {
		return Coalesced
	}
	return Queued
}

// flushDeferred queues the deferred envelopes for sending and wakes the sender.
func (q *sendQueue) flushDeferred() {
	q.mu.Lock()
	q.releaseDeferred()
	wakeup := q.claimWakeup()
	q.mu.Unlock()
	q.signal(wakeup)
}

// releaseDeferred moves the deferred envelopes to the Outbox. q.mu must be held.
func (q *sendQueue) releaseDeferred() {
	for q.deferredEnvelopes.len() > 0 {
		if e := q.deferredEnvelopes.pop(); e != nil {
			q.outbox.Add(e)
		}
	}
}

func (q *sendQueue) addControl(c *raftv1.Control) QueueOutcome {
	q.mu.Lock()
	fate := q.outbox.AddControl(c)
	wakeup := q.claimWakeup()
	q.mu.Unlock()
	q.signal(wakeup)
	return fate
}

func (q *sendQueue) setReport(r *raftv1.NodeReport) QueueOutcome {
	q.mu.Lock()
	fate := q.outbox.SetReport(r)
	wakeup := q.claimWakeup()
	q.mu.Unlock()
	q.signal(wakeup)
	return fate
}

// take returns the groups with lost appends to report, and the next frame. If it returns neither,
// the sender is marked as asleep and will be woken when there is work.
func (q *sendQueue) take() (lost []uint64, f *raftv1.Frame) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.outbox.HasLostGroups() {
		lost = q.outbox.TakeLostGroups()
	}
	f = q.outbox.TakeFrame(frameTargetBytes)
	q.senderAsleep = lost == nil && f == nil
	return lost, f
}

// bytes returns the total size of the queued messages.
func (q *sendQueue) bytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.outbox.queuedBytes
}

func (q *sendQueue) open() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.outbox.Open()
}

func (q *sendQueue) markConnected() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.outbox.MarkConnected()
}

func (q *sendQueue) fail() (envelopes, controls int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.releaseDeferred() // so that deferred envelopes are also dropped and reported
	return q.outbox.Fail()
}

func (q *sendQueue) claimWakeup() bool {
	if !q.senderAsleep || !q.outbox.HasFrame() && !q.outbox.HasLostGroups() {
		return false
	}
	q.senderAsleep = false
	return true
}

func (q *sendQueue) signal(wakeup bool) {
	if !wakeup {
		return
	}
	select {
	case q.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}
