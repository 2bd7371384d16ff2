package client

import (
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// partitionQueue holds a Producer's state for one partition. It has no clock, lock or goroutine.
// The Producer calls it with its lock held, passes in the time and does the I/O.
//
//	        add         close         next, markSent            handleAck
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

	producer recordbatch.Producer // producer.Sequence is the next sequence number
	needsID  bool                 // the producer ID is unusable; seal no batch until renew

	open           *batch
	batches        []*batch // closed batches, oldest first
	inFlight       int
	sender         appendSender // carries the batches in flight
	flushing       bool         // close the open batch without waiting for Linger
	active         bool         // whether the queue is in Producer.active
	lastBatchBytes int          // size of the last batch from Append, to preallocate the next one

	stalled        bool
	sequenceBroken bool // while stalled: the sealed batches need a new producer ID
	noneStored     bool // while sequenceBroken: no sealed batch can have been stored
	tryOtherNode   bool // while stalled: the node is stopping; try another without backoff
	failures       int  // consecutive failures
	backoffUntil   time.Time
	headSince      time.Time // when the first batch reached the front, for DeliveryTimeout
	lastErr        error
	// fatalErr fails all batches once nothing is in flight. It is set if the addresses belong to
	// another cluster or access is denied.
	fatalErr error
}

func (q *partitionQueue) idle() bool { return q.open == nil && len(q.batches) == 0 }

// close moves the open batch, if any, to the end of q.batches.
func (q *partitionQueue) close(now time.Time) {
	if q.open == nil {
		return
	}
	b := q.open
	q.open, q.flushing = nil, false
	q.enqueue(b, now)
}

// enqueue closes the open batch and adds b after it.
func (q *partitionQueue) enqueue(b *batch, now time.Time) {
	q.close(now)
	if len(q.batches) == 0 {
		q.headSince = now
	}
	q.batches = append(q.batches, b)
}

// shouldClose reports whether the open batch should be closed and sent now. While the window is
// full, the batch stays open and keeps growing.
func (q *partitionQueue) shouldClose(now time.Time, linger time.Duration, window int) bool {
	return q.open != nil && len(q.batches) < window && (q.flushing || !now.Before(q.open.ack.Queued.Add(linger)))
}

// next returns the next batch that can be sent now, or nil.
func (q *partitionQueue) next(now time.Time, window int) *batch {
	if q.stalled || now.Before(q.backoffUntil) {
		return nil
	}
	for _, b := range q.batches[:min(len(q.batches), window)] {
		if !b.waiting() {
			continue
		}
		if b.encoded == nil && (q.needsID || b.compressing) {
			return nil
		}
		return b
	}
	return nil
}

// seal assigns the producer ID and the next sequence number to b, unless b already has them.
func (q *partitionQueue) seal(b *batch) error {
	if b.encoded != nil {
		return nil
	}
	if err := b.seal(q.producer); err != nil {
		return err
	}
	if !b.preEncoded {
		q.lastBatchBytes = len(b.encoded)
	}
	q.producer.Sequence = recordbatch.NextSequence(q.producer.Sequence, b.ack.Records)
	return nil
}

func (q *partitionQueue) markSent(b *batch, sender appendSender, request uint64, now time.Time) {
	b.sender, b.requestID, b.sentAt, b.hadPredecessor = sender, request, now, b != q.oldest()
	if b.firstSent.IsZero() {
		b.firstSent = now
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
	switch head := b == q.oldest() && !q.sequenceBroken; {
	case outOfSequence && (!head || b.hadPredecessor):
		q.stalled = true
	case !head || q.canRetry(e):
		q.stall(e, now)
	case e.Reason == UnknownProducer && !b.maybeStored:
		// The partition has expired the state of this idle producer. No sealed batch was stored, so
		// all can be resent with a new producer ID.
		q.breakSequence(true)
	default:
		b.complete(Receipt{}, finalError(b, e))
		q.breakSequence(!b.maybeStored)
		if e.denied() { // also fail the batches after b
			q.fatalErr = e
		}
	}
}

// oldest returns the first batch that is not completed, or nil.
func (q *partitionQueue) oldest() *batch {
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
	if e.denied() {
		return q.failures < deniedTriesMax
	}
	// This node does not know yet that the cluster accepts compressed batches.
	if e.Reason == UpgradeIncomplete {
		return true
	}
	// After WrongCluster, another address may still belong to this cluster. If none does,
	// refresher.failIfFatal fails the batch.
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

// stall suspends sending until a backoff has expired and nothing is in flight. Further failures
// during the backoff are not counted. A first Stopping error causes no backoff, because the
// requested delay applies only to the stopping node.
func (q *partitionQueue) stall(e *Error, now time.Time) {
	q.stalled, q.lastErr = true, e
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
	q.stalled, q.sequenceBroken, q.noneStored, q.needsID = true, true, noneStored, true
}

// endStall ends a stall once nothing is in flight.
func (q *partitionQueue) endStall() {
	if !q.stalled || q.inFlight > 0 {
		return
	}
	if q.sequenceBroken {
		q.unsealBatches()
	}
	if q.tryOtherNode {
		q.tryOtherNode = false
		q.failures++
	}
	q.stalled, q.sequenceBroken, q.noneStored = false, false, false
}

// unsealBatches prepares the sealed batches for a new producer ID. A batch that may have been
// stored cannot be renumbered and fails with OutcomeUnknown. That is unnecessary if the oldest
// batch was not stored, because a batch is never stored without its predecessor.
func (q *partitionQueue) unsealBatches() {
	for _, b := range q.batches {
		if b.completed || b.encoded == nil {
			continue
		}
		if b.maybeStored && !q.noneStored {
			b.complete(Receipt{}, unknownOutcome(q.lastErr))
			continue
		}
		b.maybeStored, b.firstSent = false, time.Time{}
		b.unseal()
	}
}

// renewable reports whether q needs a new producer ID and has no batch left with the old one.
// Batches in flight with two producer IDs could be reordered.
func (q *partitionQueue) renewable() bool {
	if !q.needsID || q.stalled {
		return false
	}
	for _, b := range q.batches {
		if b.encoded != nil {
			return false
		}
	}
	return true
}

func (q *partitionQueue) renew(p recordbatch.Producer) { q.producer, q.needsID = p, false }

// abandon fails all batches: with OutcomeUnknown if a batch may have been stored, and otherwise
// with cause. This leaves a gap in the sequence, so q needs a new producer ID.
func (q *partitionQueue) abandon(cause error) {
	if q.open != nil {
		q.batches = append(q.batches, q.open)
	}
	for _, b := range q.batches {
		if b.completed {
			continue
		}
		b.maybeStored = b.maybeStored || b.sender != nil
		b.sender = nil
		b.complete(Receipt{}, finalError(b, cause))
	}
	q.open, q.inFlight, q.flushing, q.stalled, q.sequenceBroken, q.tryOtherNode = nil, 0, false, false, false, false
	q.failures, q.backoffUntil, q.lastErr, q.fatalErr, q.needsID = 0, time.Time{}, nil, nil, true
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
	q.headSince = now
	return popped
}

// nextDeadline returns when q next needs a tick: at the end of its backoff or linger time.
func (q *partitionQueue) nextDeadline(now time.Time, linger time.Duration, window int) time.Time {
	at := now.Add(idleTickInterval)
	if q.open != nil && len(q.batches) < window && !q.stalled {
		at = q.open.ack.Queued.Add(linger)
	}
	if now.Before(q.backoffUntil) {
		return q.backoffUntil
	}
	return at
}
