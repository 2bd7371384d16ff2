package client

import (
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// partitionQueue holds a Producer's batches for one partition. It has no clock, lock or goroutine.
// The Producer calls it with the Producer's lock held, passes in the time and does the I/O.
//
// A batch is open while it accepts records. It then waits to be sent, is in flight, and is
// completed. After a retriable error it waits to be sent again.
//
// Three invariants keep records in order and prevent duplicates:
//
//   - Only the oldest ProducerConfig.InFlight unacknowledged batches are sent. The partition
//     remembers that many batches, so it can recognize a retry of any of them. See sendWindow for
//     the exception.
//   - After an error, nothing is sent until every batch in flight has a response. The
//     unacknowledged batches are then resent in order, with identical bytes.
//   - Only an error for the oldest batch can be final. An error for a later batch, such as
//     SequenceGap, may be caused by an earlier failure.
type partitionQueue struct {
	partition    uint32
	leaderNodeID uint64 // ID of the leader node; 0 if unknown
	leaderTerm   uint64 // highest Raft term in which the Producer has seen a leader

	// The Producer's ID and epoch, and the sequence number that the next batch will get.
	producerIDAndSequence recordbatch.Producer
	needsProducerID       bool // new batches must wait for a new producer ID

	openBatch          *batch
	closedBatches      []*batch // batches that accept no more records, oldest first
	inFlightBatchCount int
	inFlightSender     appendSender // the sender of the batches in flight
	flushRequested     bool         // send openBatch without waiting for ProducerConfig.Linger
	isListedAsActive   bool         // whether the queue is listed in Producer.activeQueues
	// Size of the last batch built by Append; used to size the next batch's buffer.
	lastBatchBytes int

	pausedAfterError bool
	hasSequenceGap   bool // a rejected batch has left a gap in the sequence numbers
	// canResendAllBatches is true if it is certain that the partition has stored none of the
	// pending batches. They can then all be resent with a new producer ID. The flag is set only
	// while hasSequenceGap is set.
	canResendAllBatches  bool
	retryOnOtherNode     bool // whether to retry on another node without backoff
	consecutiveFailures  int
	backoffUntil         time.Time
	deliveryTimeoutStart time.Time // when the DeliveryTimeout of the oldest batch began to run
	lastErr              error
	// fatalErr is set if access is denied or the node addresses now belong to another cluster. All
	// batches fail with this error as soon as none is in flight.
	fatalErr error
	// offsetPreservationErr is set once a batch has failed while ProducerConfig.KeepOffsets is on,
	// and is never cleared. All later batches fail with this error, because storing them would skip
	// the failed batch's offsets.
	offsetPreservationErr error
}

func (q *partitionQueue) isIdle() bool { return q.openBatch == nil && len(q.closedBatches) == 0 }

// closeOpenBatch stops adding records to the batch that is being filled, if any, and moves that
// batch to the end of q.closedBatches.
func (q *partitionQueue) closeOpenBatch(now time.Time) {
	if q.openBatch == nil {
		return
	}
	b := q.openBatch
	q.openBatch = nil
	q.flushRequested = false
	q.enqueue(b, now)
}

// enqueue adds the finished batch b to the end of q. It first closes the batch that is being
// filled, so that records stay in order.
func (q *partitionQueue) enqueue(b *batch, now time.Time) {
	q.closeOpenBatch(now)
	if len(q.closedBatches) == 0 {
		q.deliveryTimeoutStart = now
	}
	q.closedBatches = append(q.closedBatches, b)
}

// shouldCloseOpenBatch reports whether the batch that is being filled should stop accepting records
// and be sent now. If inFlightMax batches are already pending, the batch could not be sent anyway,
// so it keeps accepting records.
func (q *partitionQueue) shouldCloseOpenBatch(now time.Time, linger time.Duration, inFlightMax int) bool {
	return q.openBatch != nil && len(q.closedBatches) < inFlightMax &&
		(q.flushRequested || !now.Before(q.openBatch.ack.Queued.Add(linger)))
}

const (
	// timedWindowBytesMax limits the batches with append times that sendWindow allows in flight.
	timedWindowBytesMax = 1 << 20
	// timedBatchBytesMin is the least size for which such a batch counts, in the window and the buffer.
	timedBatchBytesMin = 2 << 10
)

// sendWindow returns the batches that may be in flight. Batches with different append times cannot be
// merged, so a restore may send many small ones. The partition recognizes a retry of any such batch,
// so the default window grows for them.
func (q *partitionQueue) sendWindow(inFlightMax int) []*batch {
	timed, bytes := 0, 0
	for _, b := range q.closedBatches {
		bytes += b.reservedBufferBytes
		if b.appendTimeMillis == 0 || bytes > timedWindowBytesMax || inFlightMax < dedupWindowSize {
			break
		}
		timed++
	}
	return q.closedBatches[:max(timed, min(len(q.closedBatches), inFlightMax))]
}

// nextSendableBatch returns the next batch that can be sent now, or nil.
func (q *partitionQueue) nextSendableBatch(now time.Time, inFlightMax int) *batch {
	if q.pausedAfterError || now.Before(q.backoffUntil) {
		return nil
	}

	for _, b := range q.sendWindow(inFlightMax) {
		if !b.isWaitingToBeSent() {
			continue
		}
		if b.encodedWithSequence == nil && (q.needsProducerID || b.awaitsCompression) {
			return nil
		}
		return b
	}

	return nil
}

// assignSequenceNumber assigns the producer ID and the next sequence number to b, unless b already
// has them. If isTransactional is true, it also sets the batch's transactional flag. A node without
// transaction support then rejects the batch, instead of storing it outside a transaction.
func (q *partitionQueue) assignSequenceNumber(b *batch, isTransactional bool) error {
	if b.encodedWithSequence != nil {
		return nil
	}
	if err := b.assignSequenceNumber(q.producerIDAndSequence); err != nil {
		return err
	}
	if isTransactional {
		recordbatch.SetTransactional(b.encodedWithSequence, true)
	}
	if !b.isAlreadyEncoded {
		q.lastBatchBytes = len(b.encodedWithSequence)
	}

	q.producerIDAndSequence.Sequence = recordbatch.NextSequence(q.producerIDAndSequence.Sequence, b.ack.Records)
	return nil
}

func (q *partitionQueue) markSent(b *batch, sender appendSender, requestID uint64, now time.Time) {
	b.inFlightSender, b.requestID, b.lastSentAt, b.mayOvertakeOlderBatch =
		sender, requestID, now, b != q.oldestPendingBatch()
	if b.firstSentAt.IsZero() {
		b.firstSentAt = now
	}
	q.inFlightSender = sender
	q.inFlightBatchCount++
}

func (q *partitionQueue) clearInFlight(b *batch) {
	b.inFlightSender = nil
	q.inFlightBatchCount--
}

func (q *partitionQueue) handleAck(b *batch, r Receipt) {
	q.clearInFlight(b)
	b.complete(r, nil)
	q.consecutiveFailures = 0
	q.lastErr = nil
}

// handleError handles a node's error for b. It either schedules a retry or fails b.
func (q *partitionQueue) handleError(b *batch, e *Error, now time.Time) {
	q.clearInFlight(b)
	b.mayHaveBeenStored = b.mayHaveBeenStored || e.mayHaveBeenStored()
	outOfSequence := e.Reason == SequenceGap || e.Reason == UnknownProducer
	switch head := b == q.oldestPendingBatch() && !q.hasSequenceGap; {
	case outOfSequence && (!head || b.mayOvertakeOlderBatch):
		q.pausedAfterError = true
	case !head || q.canRetry(e):
		q.pauseForRetry(e, now)
	case e.Reason == UnknownProducer && !b.mayHaveBeenStored:
		// The producer was idle for so long that the partition has expired its state. None of the
		// pending batches was stored, so all can be resent with a new producer ID.
		q.markSequenceGap(true)
	default:
		b.complete(Receipt{}, batchErrorToReport(b, e))
		q.markSequenceGap(!b.mayHaveBeenStored)
		if e.isAccessDenied() { // Access is denied for the later batches too, so fail them all.
			q.fatalErr = e
		}
	}
}

// oldestPendingBatch returns the first batch that is not completed, or nil.
func (q *partitionQueue) oldestPendingBatch() *batch {
	for _, b := range q.closedBatches {
		if !b.completed {
			return b
		}
	}
	return nil
}

// canRetry reports whether a batch that failed with e may be accepted later.
func (q *partitionQueue) canRetry(e *Error) bool {
	if e.Reason == UnknownTopic || e.Reason == UnknownPartition {
		return q.consecutiveFailures < unknownTopicTriesMax
	}
	if e.isAccessDenied() {
		return q.consecutiveFailures < accessDeniedTriesMax
	}

	// A node of a new cluster returns UpgradeIncomplete until it has learned the cluster version. It
	// soon will, so retry.
	if e.Reason == UpgradeIncomplete {
		return true
	}

	// WrongCluster means that this address now belongs to another cluster. Retry, because other
	// addresses may still belong to the Client's cluster. If none does, the metadataRefresher fails
	// the batch.
	return e.retriable() || e.Reason == WrongCluster
}

// batchErrorToReport returns the error to report for b, whose last attempt failed with e. The
// error is OutcomeUnknown if any attempt may have been stored.
func batchErrorToReport(b *batch, e error) error {
	if b.mayHaveBeenStored {
		return unknownOutcomeError(e)
	}
	return e
}

// handleSenderFailure schedules a retry of the batches that were in flight on sender.
func (q *partitionQueue) handleSenderFailure(sender appendSender, e *Error, now time.Time) {
	for _, b := range q.closedBatches {
		if b.inFlightSender != sender {
			continue
		}
		q.clearInFlight(b)
		b.mayHaveBeenStored = b.mayHaveBeenStored || e.mayHaveBeenStored()
		q.pauseForRetry(e, now)
	}
}

// setLeader sets the partition's leader, unless q already knows one. If term is higher than any
// that q has seen, an election has just finished, so setLeader also ends the retry backoff.
func (q *partitionQueue) setLeader(leader, term uint64, now time.Time) {
	if q.leaderNodeID != 0 || leader == 0 {
		return
	}
	q.leaderNodeID = leader
	if term > q.leaderTerm {
		q.leaderTerm = term
		q.backoffUntil = now
	}
}

// pauseForRetry stops sending after error e. Sending resumes once a backoff has expired and no
// batch is in flight. Further errors during the backoff do not extend it. There is no backoff if e
// is the first failure and means that the node is shutting down: the queue then retries on another
// node.
func (q *partitionQueue) pauseForRetry(e *Error, now time.Time) {
	q.pausedAfterError = true
	q.lastErr = e
	if e.Reason == Stopping && q.consecutiveFailures == 0 {
		q.retryOnOtherNode = true
		return
	}
	if !now.Before(q.backoffUntil) {
		q.backoffUntil = now.Add(backoffDelay(q.consecutiveFailures, e.retryDelay(q.consecutiveFailures)))
		q.consecutiveFailures++
	}
}

func (q *partitionQueue) markSequenceGap(noSentBatchStored bool) {
	q.pausedAfterError = true
	q.hasSequenceGap = true
	q.canResendAllBatches = noSentBatchStored
	q.needsProducerID = true
}

// resumeAfterError lets q send again after an error, once no batch is in flight.
func (q *partitionQueue) resumeAfterError() {
	if !q.pausedAfterError || q.inFlightBatchCount > 0 {
		return
	}
	if q.hasSequenceGap {
		q.clearSequenceNumbers()
	}
	if q.retryOnOtherNode {
		q.retryOnOtherNode = false
		q.consecutiveFailures++
	}

	q.pausedAfterError = false
	q.hasSequenceGap = false
	q.canResendAllBatches = false
}

// clearSequenceNumbers removes the producer ID and sequence numbers from the pending batches, so
// that they can be resent with a new producer ID. A batch that may have been stored fails with
// OutcomeUnknown instead, because resending it could create a duplicate. If q.canResendAllBatches
// is set, all batches are known to be unstored, and none fails.
func (q *partitionQueue) clearSequenceNumbers() {
	for _, b := range q.closedBatches {
		if b.completed || b.encodedWithSequence == nil {
			continue
		}
		if b.mayHaveBeenStored && !q.canResendAllBatches {
			b.complete(Receipt{}, unknownOutcomeError(q.lastErr))
			continue
		}

		b.mayHaveBeenStored = false
		b.firstSentAt = time.Time{}
		b.clearSequenceNumber()
	}
}

// canRenewProducerID reports whether q should get a new producer ID now. That requires that q needs
// one, and that none of its batches still carries the old ID. Batches with two different IDs must
// not be in flight together, because they could be reordered.
func (q *partitionQueue) canRenewProducerID() bool {
	if !q.needsProducerID || q.pausedAfterError {
		return false
	}

	for _, b := range q.closedBatches {
		if b.encodedWithSequence != nil {
			return false
		}
	}
	return true
}

func (q *partitionQueue) renewProducerID(p recordbatch.Producer) {
	q.producerIDAndSequence = p
	q.needsProducerID = false
}

// failAllBatches fails all batches with cause. A batch that may have been stored gets
// OutcomeUnknown instead. The failed batches leave a gap in the sequence numbers, so q then needs a
// new producer ID.
func (q *partitionQueue) failAllBatches(cause error) {
	if q.openBatch != nil {
		q.closedBatches = append(q.closedBatches, q.openBatch)
	}

	for _, b := range q.closedBatches {
		if b.completed {
			continue
		}
		b.mayHaveBeenStored = b.mayHaveBeenStored || b.inFlightSender != nil
		b.inFlightSender = nil
		b.complete(Receipt{}, batchErrorToReport(b, cause))
	}

	q.openBatch = nil
	q.inFlightBatchCount = 0
	q.flushRequested = false
	q.pausedAfterError = false
	q.hasSequenceGap = false
	q.retryOnOtherNode = false
	q.consecutiveFailures = 0
	q.backoffUntil = time.Time{}
	q.lastErr = nil
	q.fatalErr = nil
	q.needsProducerID = true
}

// popCompletedBatches removes and returns the completed batches at the front of q, in order.
func (q *partitionQueue) popCompletedBatches(now time.Time) []*batch {
	n := 0
	for n < len(q.closedBatches) && q.closedBatches[n].completed {
		n++
	}

	if n == 0 {
		return nil
	}

	popped := append([]*batch(nil), q.closedBatches[:n]...)
	clear(q.closedBatches[:n])
	q.closedBatches = q.closedBatches[n:]
	q.deliveryTimeoutStart = now
	return popped
}

// nextDeadline returns when the Producer must next process q. That is when the retry backoff ends,
// or when the batch that is being filled has waited for the linger time.
func (q *partitionQueue) nextDeadline(now time.Time, linger time.Duration, inFlightMax int) time.Time {
	at := now.Add(idleQueueCheckInterval)
	if q.openBatch != nil && len(q.closedBatches) < inFlightMax && !q.pausedAfterError {
		at = q.openBatch.ack.Queued.Add(linger)
	}
	if now.Before(q.backoffUntil) {
		return q.backoffUntil
	}
	return at
}
