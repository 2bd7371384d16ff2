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
	wakeSender chan struct{}

	mu     sync.Mutex
	outbox *Outbox
	frame  raftv1.Frame // reused for every result of takePendingWork
	// senderAsleep is set by the sender when it finds nothing to do, and cleared by the goroutine
	// that wakes it.
	senderAsleep bool
	// delayedCommitUpdates holds the commit index updates that SendDelayed delays. It keeps only
	// the newest update for each pair of sending and receiving replica. A nil value means that a
	// later append made the update unnecessary.
	delayedCommitUpdates coalescingQueue[replicaPair, *raftv1.Envelope]
	// scheduleCommitUpdateFlush schedules a call to flushCommitUpdates. It is called whenever
	// delayedCommitUpdates goes from empty to non-empty.
	scheduleCommitUpdateFlush func()
}

// replicaPair identifies a sending and a receiving replica of one Raft group.
type replicaPair struct{ group, from, to uint64 }

func replicaPairOf(e *raftv1.Envelope) replicaPair {
	return replicaPair{e.GetGroupId(), e.GetFromReplica(), e.GetToReplica()}
}

func newSendQueue(l OutboxLimits) *sendQueue {
	return &sendQueue{outbox: NewOutbox(l), wakeSender: make(chan struct{}, 1)}
}

func (q *sendQueue) add(e *raftv1.Envelope, traces []trace.Carried) QueueOutcome {
	q.mu.Lock()
	if q.delayedCommitUpdates.len() > 0 && isAppend(e) && q.delayedCommitUpdates.has(replicaPairOf(e)) {
		q.delayedCommitUpdates.put(replicaPairOf(e), nil)
	}

	outcome := q.outbox.AddWithTraces(e, traces)
	wakeup := q.markSenderAwakeIfNeeded()
	q.mu.Unlock()

	q.wakeSenderIf(wakeup)
	return outcome
}

// addDelayedCommitUpdate holds back a Raft message (a commit index update) until the next
// flushCommitUpdates. The message is discarded if an append between the same two replicas is queued
// first, because the append carries the commit index too.
func (q *sendQueue) addDelayedCommitUpdate(e *raftv1.Envelope) QueueOutcome {
	q.mu.Lock()
	// While the peer is disconnected, bypass the delay. The Outbox then either holds the message
	// for the connection attempt in progress, or drops it and reports the loss.
	if q.outbox.state != linkUp {
		q.mu.Unlock()
		return q.add(e, nil)
	}
	defer q.mu.Unlock()

	if q.delayedCommitUpdates.len() == 0 {
		q.scheduleCommitUpdateFlush()
	}
	if old, _ := q.delayedCommitUpdates.put(replicaPairOf(e), e); old != nil {
		return Coalesced
	}
	return Queued
}

// flushCommitUpdates queues the delayed commit index updates (see Transport.SendDelayed) for
// sending, and wakes the sender goroutine.
func (q *sendQueue) flushCommitUpdates() {
	q.mu.Lock()
	q.moveCommitUpdatesToOutbox()
	wakeup := q.markSenderAwakeIfNeeded()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
}

// moveCommitUpdatesToOutbox queues the delayed commit index updates (see Transport.SendDelayed) for
// sending. q.mu must be held.
func (q *sendQueue) moveCommitUpdatesToOutbox() {
	for q.delayedCommitUpdates.len() > 0 {
		if e := q.delayedCommitUpdates.pop(); e != nil {
			q.outbox.Add(e)
		}
	}
}

func (q *sendQueue) addControlMessage(c *raftv1.Control) QueueOutcome {
	q.mu.Lock()
	outcome := q.outbox.AddControlMessage(c)
	wakeup := q.markSenderAwakeIfNeeded()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
	return outcome
}

func (q *sendQueue) setNodeReport(r *raftv1.NodeReport) QueueOutcome {
	q.mu.Lock()
	outcome := q.outbox.SetNodeReport(r)
	wakeup := q.markSenderAwakeIfNeeded()
	q.mu.Unlock()
	q.wakeSenderIf(wakeup)
	return outcome
}

// takePendingWork returns the Raft groups whose lost append messages must be reported, and the
// next frame to send. If there is neither, it marks the sender goroutine as asleep, so that the
// next queued message wakes it. The frame is valid only until the next call.
func (q *sendQueue) takePendingWork() (lost []uint64, f *raftv1.Frame) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.outbox.HasLostAppends() {
		lost = q.outbox.TakeGroupsWithLostAppends()
	}

	resetFrame(&q.frame)
	if q.outbox.HasFrameToSend() {
		f = &q.frame
		q.outbox.fillFrame(f, frameTargetBytes)
	}

	q.senderAsleep = lost == nil && f == nil
	return lost, f
}

// resetFrame empties f, and keeps the capacity of its message lists.
func resetFrame(f *raftv1.Frame) {
	clear(f.Heartbeats)
	clear(f.Envelopes)
	clear(f.Controls)
	*f = raftv1.Frame{Heartbeats: f.Heartbeats[:0], Envelopes: f.Envelopes[:0], Controls: f.Controls[:0]}
}

// queuedBytes returns the total size of the queued messages.
func (q *sendQueue) queuedBytes() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.outbox.queuedBytes + q.outbox.largeEntries.entryBytes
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
	// Move the delayed commit index updates to the Outbox first, so that they are dropped, counted
	// and reported like all other queued messages.
	q.moveCommitUpdatesToOutbox()
	return q.outbox.MarkDisconnected()
}

func (q *sendQueue) markSenderAwakeIfNeeded() bool {
	if !q.senderAsleep || !q.outbox.HasFrameToSend() && !q.outbox.HasLostAppends() {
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
	case q.wakeSender <- struct{}{}:
	default: // a wake-up is already pending
	}
}
