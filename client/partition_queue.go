package client

import (
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// partitionQueue holds a Producer's state for one partition. It has no clock, lock or goroutine.
// The Producer calls it with its lock held, passes in the time and does the I/O.
//
//	        add    closeOpenBatch       markSent               handleAck
//	records ----> open ------> waiting --------------> in flight --------> completed
//	                              ^                        |
//	                              +--- stall, endStall <---+ handleError, handleSenderFailure
//
// Three invariants keep records in order and prevent duplicates:
//
//   - Only the first window batches, counted from the oldest unacknowledged one, are sent. The
//     partition can therefore still recognize a retry of any of them.
//   - After an error, nothing is sent until every batch in flight has a response. The
//     unacknowledged batches are then resent in order, with identical bytes.
//   - Only an error for the oldest batch can be final. An error for a later batch, such as
//     SequenceGap, may be a consequence of an earlier failure.
type partitionQueue struct {
	partition uint32
	leader    uint64 // ID of the leader node; 0 if unknown
	term      uint64 // latest Raft term with a known leader

	producer        recordbatch.Producer // producer.Sequence is the next sequence number
	needsProducerID bool                 // whether new batches must wait for a new producer ID

	openBatch      *batch
	batches        []*batch // closed batches, oldest first
	inFlight       int
	sender         appendSender // the sender of the batches in flight
	flushing       bool         // close the open batch without waiting for Linger
	inActiveList   bool         // whether the queue is listed in Producer.activeQueues
	lastBatchBytes int          // size of the last batch from Append, to preallocate the next one

	pausedAfterError bool
	sequenceBroken   bool // whether the batches already sent need a new producer ID
	// noneStored qualifies sequenceBroken: the partition stored none of the sent batches.
	noneStored       bool
	tryOtherNode     bool // whether to retry on another node without backoff
	failures         int  // consecutive failures
	backoffUntil     time.Time
	oldestBatchSince time.Time // when the oldest batch became the oldest; for DeliveryTimeout
	lastErr          error
	// fatalErr is the error with which all batches fail once none is in flight. It is set if access
	// is denied or the node addresses now belong to another cluster.
	fatalErr error
}

func (q *partitionQueue) idle() bool { return q.openBatch == nil && len(q.batches) == 0 }

// closeOpenBatch moves the open batch, if any, to the end of q.batches.
func (q *partitionQueue) closeOpenBatch(now time.Time) {
	if q.openBatch == nil {
		return
	}
	b := q.openBatch
	q.openBatch, q.flushing = nil, false
	q.enqueue(b, now)
}

// enqueue closes the open batch and adds b after it.
func (q *partitionQueue) enqueue(b *batch, now time.Time) {
	q.closeOpenBatch(now)
	if len(q.batches) == 0 {
		q.oldestBatchSince = now
	}
	q.batches = append(q.batches, b)
}

// shouldClose reports whether the open batch should stop accepting records and be sent now. While
// window batches are already pending, the open batch keeps growing.
func (q *partitionQueue) shouldClose(now time.Time, linger time.Duration, window int) bool {
	return q.openBatch != nil && len(q.batches) < window && (q.flushing || !now.Before(q.openBatch.ack.Queued.Add(linger)))
}

// nextSendable returns the next batch that can be sent now, or nil.
func (q *partitionQueue) nextSendable(now time.Time, window int) *batch {
	if q.pausedAfterError || now.Before(q.backoffUntil) {
		return nil
	}
	for _, b := range q.batches[:min(len(q.batches), window)] {
		if !b.awaitsSend() {
			continue
		}
		if b.sealedBytes == nil && (q.needsProducerID || b.compressing) {
			return nil
		}
		return b
	}
	return nil
}

// seal assigns the producer ID and the next sequence number to b, unless b already has them.
func (q *partitionQueue) seal(b *batch) error {
	if b.sealedBytes != nil {
		return nil
	}
	if err := b.seal(q.producer); err != nil {
		return err
	}
	if !b.preEncoded {
		q.lastBatchBytes = len(b.sealedBytes)
	}
	q.producer.Sequence = recordbatch.NextSequence(q.producer.Sequence, b.ack.Records)
	return nil
}

func (q *partitionQueue) markSent(b *batch, sender appendSender, request uint64, now time.Time) {
	b.sender, b.requestID, b.sentAt, b.hadPredecessor = sender, request, now, b != q.oldestPending()
	if b.firstSentAt.IsZero() {
		b.firstSentAt = now
	}
	q.sender = sender
	q.inFlight++
}

func (q *partitionQueue) clearInFlight(b *batch) {
	b.sender = nil
	q.inFlight--
}

func (q *partitionQueue) handleAck(b *batch, r Receipt) {
	q.clearInFlight(b)
	b.complete(r, nil)
	q.failures, q.lastErr = 0, nil
}

// handleError handles a node's error for b. It either schedules a retry or fails b.
func (q *partitionQueue) handleError(b *batch, e *Error, now time.Time) {
	q.clearInFlight(b)
	b.maybeStored = b.maybeStored || e.maybeStored()
	outOfSequence := e.Reason == SequenceGap || e.Reason == UnknownProducer
	switch head := b == q.oldestPending() && !q.sequenceBroken; {
	case outOfSequence && (!head || b.hadPredecessor):
		q.pausedAfterError = true
	case !head || q.canRetry(e):
		q.stall(e, now)
	case e.Reason == UnknownProducer && !b.maybeStored:
		// The partition has expired the state of this idle producer. None of the pending batches
		// was stored, so all can be resent with a new producer ID.
		q.breakSequence(true)
	default:
		b.complete(Receipt{}, finalError(b, e))
		q.breakSequence(!b.maybeStored)
		if e.isAccessDenied() { // also fail the batches after b
			q.fatalErr = e
		}
	}
}

// oldestPending returns the first batch that is not completed, or nil.
func (q *partitionQueue) oldestPending() *batch {
	for _, b := range q.batches {
		if !b.completed {
			return b
		}
	}
	return nil
}

// canRetry reports whether a batch that failed with e may be accepted later.
func (q *partitionQueue) canRetry(e *Error) bool {
	if e.Reason == UnknownTopic || e.Reason == UnknownPartition {
		return q.failures < unknownTopicTriesMax
	}
	if e.isAccessDenied() {
		return q.failures < accessDeniedTriesMax
	}
	// The cluster accepts compressed batches, but the responding node's metadata is stale.
	if e.Reason == UpgradeIncomplete {
		return true
	}
	// After WrongCluster, retry because another address may still belong to the Client's cluster.
	// If no address does, refresher.failIfFatal fails the batch.
	return e.retriable() || e.Reason == WrongCluster
}

// finalError returns the error to report for b, whose last attempt failed with e. The error is
// OutcomeUnknown if any attempt may have been stored.
func finalError(b *batch, e error) error {
	if b.maybeStored {
		return unknownOutcome(e)
	}
	return e
}

// handleSenderFailure schedules a retry of the batches that were in flight on sender.
func (q *partitionQueue) handleSenderFailure(sender appendSender, e *Error, now time.Time) {
	for _, b := range q.batches {
		if b.sender != sender {
			continue
		}
		q.clearInFlight(b)
		b.maybeStored = b.maybeStored || e.maybeStored()
		q.stall(e, now)
	}
}

// setLeader records the leader if q has none. A leader in a new term ends the backoff, because the
// election that q was waiting for is over.
func (q *partitionQueue) setLeader(leader, term uint64, now time.Time) {
	if q.leader != 0 || leader == 0 {
		return
	}
	q.leader = leader
	if term > q.term {
		q.term, q.backoffUntil = term, now
	}
}

// stall suspends sending after error e, until a backoff has expired and no batch is in flight.
// Further failures during the backoff are not counted. If the first failure is a Stopping error,
// the queue tries another node without a backoff.
func (q *partitionQueue) stall(e *Error, now time.Time) {
	q.pausedAfterError, q.lastErr = true, e
	if e.Reason == Stopping && q.failures == 0 {
		q.tryOtherNode = true
		return
	}
	if !now.Before(q.backoffUntil) {
		q.backoffUntil = now.Add(backoffDelay(q.failures, e.retryDelay(q.failures)))
		q.failures++
	}
}

func (q *partitionQueue) breakSequence(noneStored bool) {
	q.pausedAfterError, q.sequenceBroken, q.noneStored, q.needsProducerID = true, true, noneStored, true
}

// endStall lets q resume sending after an error, once no batch is in flight.
func (q *partitionQueue) endStall() {
	if !q.pausedAfterError || q.inFlight > 0 {
		return
	}
	if q.sequenceBroken {
		q.unsealBatches()
	}
	if q.tryOtherNode {
		q.tryOtherNode = false
		q.failures++
	}
	q.pausedAfterError, q.sequenceBroken, q.noneStored = false, false, false
}

// unsealBatches prepares the batches that already have sequence numbers for a new producer ID. A
// batch that may have been stored cannot be renumbered, so it fails with OutcomeUnknown. If
// q.noneStored is set, the oldest batch was rejected, so no later batch was stored and all can be
// renumbered.
func (q *partitionQueue) unsealBatches() {
	for _, b := range q.batches {
		if b.completed || b.sealedBytes == nil {
			continue
		}
		if b.maybeStored && !q.noneStored {
			b.complete(Receipt{}, unknownOutcome(q.lastErr))
			continue
		}
		b.maybeStored, b.firstSentAt = false, time.Time{}
		b.unseal()
	}
}

// canRenewProducerID reports whether q needs a new producer ID and has no batch left with the old
// ID. Batches with two different IDs must not be in flight together, because they could be
// reordered.
func (q *partitionQueue) canRenewProducerID() bool {
	if !q.needsProducerID || q.pausedAfterError {
		return false
	}
	for _, b := range q.batches {
		if b.sealedBytes != nil {
			return false
		}
	}
	return true
}

func (q *partitionQueue) renewProducerID(p recordbatch.Producer) {
	q.producer, q.needsProducerID = p, false
}

// failAllBatches fails all batches: with OutcomeUnknown if a batch may have been stored, and
// otherwise with cause. This leaves a gap in the sequence, so q needs a new producer ID.
func (q *partitionQueue) failAllBatches(cause error) {
	if q.openBatch != nil {
		q.batches = append(q.batches, q.openBatch)
	}
	for _, b := range q.batches {
		if b.completed {
			continue
		}
		b.maybeStored = b.maybeStored || b.sender != nil
		b.sender = nil
		b.complete(Receipt{}, finalError(b, cause))
	}
	q.openBatch, q.inFlight, q.flushing, q.pausedAfterError, q.sequenceBroken, q.tryOtherNode = nil, 0, false, false, false, false
	q.failures, q.backoffUntil, q.lastErr, q.fatalErr, q.needsProducerID = 0, time.Time{}, nil, nil, true
}

// popCompleted removes and returns the completed batches at the front of q, in order.
func (q *partitionQueue) popCompleted(now time.Time) []*batch {
	n := 0
	for n < len(q.batches) && q.batches[n].completed {
		n++
	}
	if n == 0 {
		return nil
	}
	popped := append([]*batch(nil), q.batches[:n]...)
	clear(q.batches[:n])
	q.batches = q.batches[n:]
	q.oldestBatchSince = now
	return popped
}

// nextDeadline returns when the Producer must next process q: at the end of its backoff or of its
// open batch's linger time.
func (q *partitionQueue) nextDeadline(now time.Time, linger time.Duration, window int) time.Time {
	at := now.Add(idleTickInterval)
	if q.openBatch != nil && len(q.batches) < window && !q.pausedAfterError {
		at = q.openBatch.ack.Queued.Add(linger)
	}
	if now.Before(q.backoffUntil) {
		return q.backoffUntil
	}
	return at
}
