package transport

import (
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// sendQueue wraps an Outbox (the queue of messages for one peer) with a lock, and wakes the sender
// goroutine that drains it. The sender is signaled only if it is asleep. Messages added while it is
// busy are batched into its next frame.
type sendQueue struct {
	wake chan struct{}

	mu     sync.Mutex
	outbox *Outbox
	// senderAsleep is set by the sender when it finds nothing to do, and cleared by the goroutine
	// that wakes it.
	senderAsleep bool
	// deferredEnvelopes holds the commit index updates that SendLater delays. It keeps only the
	// newest update for each pair of sending and receiving replica. A nil value means that a later
	// append made the update unnecessary.
	deferredEnvelopes coalescingQueue[replicaPair, *raftv1.Envelope]
	// scheduleDeferredFlush schedules a call to flushDeferred. It is called whenever
	// deferredEnvelopes goes from empty to non-empty.
	scheduleDeferredFlush func()
}

// replicaPair identifies a sending and a receiving replica of one Raft group.
type replicaPair struct{ group, from, to uint64 }

func replicaPairOf(e *raftv1.Envelope) replicaPair {
	return replicaPair{e.GetGroupId(), e.GetFromReplica(), e.GetToReplica()}
}

func newSendQueue(l OutboxLimits) *sendQueue {
	return &sendQueue{outbox: NewOutbox(l), wake: make(chan struct{}, 1)}
}

func (q *sendQueue) add(e *raftv1.Envelope, traces []trace.Carried) QueueOutcome {
	q.mu.Lock()
	if q.deferredEnvelopes.len() > 0 && isAppend(e) && q.deferredEnvelopes.has(replicaPairOf(e)) {
		q.deferredEnvelopes.put(replicaPairOf(e), nil)
	}
	outcome := q.outbox.AddWithTraces(e, traces)
	wakeup := q.claimSenderWakeup()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
	return outcome
}

// addDeferred holds back a Raft message (a commit index update) until the next flushDeferred. The
// message is discarded if an append between the same two replicas is queued first, because the
// append carries the commit index too.
func (q *sendQueue) addDeferred(e *raftv1.Envelope) QueueOutcome {
	q.mu.Lock()
	// While the peer is disconnected, bypass the delay. The Outbox then either holds the message
	// for the connection attempt in progress, or drops it and reports the loss.
	if q.outbox.state != linkUp {
		q.mu.Unlock()
		return q.add(e, nil)
	}
	defer q.mu.Unlock()
	if q.deferredEnvelopes.len() == 0 {
		q.scheduleDeferredFlush()
	}
	if old, _ := q.deferredEnvelopes.put(replicaPairOf(e), e); old != nil {
		return Coalesced
	}
	return Queued
}

// flushDeferred moves the messages that SendLater has delayed into the Outbox, and wakes the sender
// goroutine.
func (q *sendQueue) flushDeferred() {
	q.mu.Lock()
	q.moveDeferredToOutbox()
	wakeup := q.claimSenderWakeup()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
}

// moveDeferredToOutbox moves the messages that SendLater has delayed into the Outbox. q.mu must be
// held.
func (q *sendQueue) moveDeferredToOutbox() {
	for q.deferredEnvelopes.len() > 0 {
		if e := q.deferredEnvelopes.pop(); e != nil {
			q.outbox.Add(e)
		}
	}
}

func (q *sendQueue) addControl(c *raftv1.Control) QueueOutcome {
	q.mu.Lock()
	outcome := q.outbox.AddControl(c)
	wakeup := q.claimSenderWakeup()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
	return outcome
}

func (q *sendQueue) setNodeReport(r *raftv1.NodeReport) QueueOutcome {
	q.mu.Lock()
	outcome := q.outbox.SetNodeReport(r)
	wakeup := q.claimSenderWakeup()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
	return outcome
}

// takeLossesAndFrame returns the Raft groups whose lost append messages must be reported, and the
// next frame to send. If there is neither, it marks the sender goroutine as asleep, so that the
// next queued message wakes it.
func (q *sendQueue) takeLossesAndFrame() (lost []uint64, f *raftv1.Frame) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.outbox.HasLostAppends() {
		lost = q.outbox.TakeGroupsWithLoss()
	}
	f = q.outbox.TakeFrame(frameTargetBytes)
	q.senderAsleep = lost == nil && f == nil
	return lost, f
}

// queuedBytes returns the total size of the queued messages.
func (q *sendQueue) queuedBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.outbox.queuedBytes
}

func (q *sendQueue) markDialing() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.outbox.MarkDialing()
}

func (q *sendQueue) markConnected() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.outbox.MarkConnected()
}

func (q *sendQueue) markDisconnected() (envelopes, controls int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	// The Outbox must also drop, count and report the messages that SendLater is delaying.
	q.moveDeferredToOutbox()
	return q.outbox.MarkDisconnected()
}

func (q *sendQueue) claimSenderWakeup() bool {
	if !q.senderAsleep || !q.outbox.HasFrame() && !q.outbox.HasLostAppends() {
		return false
	}
	q.senderAsleep = false
	return true
}

func (q *sendQueue) wakeSenderIf(wakeup bool) {
	if !wakeup {
		return
	}
	select {
	case q.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}
