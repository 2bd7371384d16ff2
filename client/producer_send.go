package client

import (
	"fmt"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// How often runTimerLoop runs when no queue has an earlier deadline.
	idleQueueCheckInterval = time.Second
	// Minimum time between runs of the metadataRefresher.
	metadataRefreshIntervalMin = 100 * time.Millisecond
	// How often to check whether the topic has more partitions.
	metadataRefreshInterval = time.Minute
)

// sendReadyBatches sends the batches of q that can be sent now, and passes its completed batches to
// the ackNotifier.
func (p *Producer) sendReadyBatches(q *partitionQueue, now time.Time) {
	q.resumeAfterError()
	// Fail the batches if the Client is closed, because it never reconnects.
	if q.inFlightBatchCount == 0 && p.client.rpcClient.closed.Load() {
		q.failAllBatches(ErrClosed)
	}
	if q.inFlightBatchCount == 0 && q.fatalErr != nil {
		q.failAllBatches(q.fatalErr)
	}
	if q.inFlightBatchCount == 0 && q.needsProducerID && p.transactionalID != "" && !q.isIdle() {
		q.failAllBatches(cannotContinueTransactionError(q.partition))
	}

	// Remove the completed batches first, so that they do not count against the in-flight limit.
	p.collectCompletedBatches(q, now)
	if q.inFlightBatchCount == 0 && q.offsetPreservationErr != nil && !q.isIdle() {
		q.failAllBatches(q.offsetPreservationErr)
		p.collectCompletedBatches(q, now)
	}
	if q.shouldCloseOpenBatch(now, p.cfg.Linger, p.cfg.InFlight) {
		q.closeOpenBatch(now)
	}
	if p.Compresses() {
		p.compressor.enqueue(q)
	}

	for b := q.nextSendableBatch(now, p.cfg.InFlight); b != nil; b = q.nextSendableBatch(now, p.cfg.InFlight) {
		if err := q.assignSequenceNumber(b, p.transactionalID != ""); err != nil {
			b.complete(Receipt{}, err)
			p.collectCompletedBatches(q, now)
			continue
		}

		sender := p.senderFor(q, now)
		if sender == nil {
			break
		}
		p.sendBatch(q, b, sender, now)
	}
}

// sendAndScheduleQueue sends the batches of q that are ready, and schedules the rest:
//
//   - It wakes runTimerLoop if q must be processed before the loop's next run.
//   - It wakes the metadataRefresher if q needs a leader or a producer ID.
//
// Only runTimerLoop may call sendReadyBatches directly. All other code must use this method.
func (p *Producer) sendAndScheduleQueue(q *partitionQueue, now time.Time) {
	p.sendReadyBatches(q, now)
	p.scheduleQueueCheck(q, now)
	if !q.isIdle() && (q.needsProducerID || q.leaderNodeID == 0 && q.consecutiveFailures > 0) {
		signalWithoutBlocking(p.metadataRefresher.wake)
	}
}

// scheduleQueueCheck makes sure that runTimerLoop processes q when the linger time or the retry
// backoff of q ends.
func (p *Producer) scheduleQueueCheck(q *partitionQueue, now time.Time) {
	if !q.isListedAsActive && !q.isIdle() {
		q.isListedAsActive, p.activeQueues = true, append(p.activeQueues, q)
	}
	if at := q.nextDeadline(now, p.cfg.Linger, p.cfg.InFlight); at.Before(p.nextQueueCheckAt) {
		p.nextQueueCheckAt = at
		signalWithoutBlocking(p.wakeTimerLoop)
	}
}

func (p *Producer) sendBatch(q *partitionQueue, b *batch, sender appendSender, now time.Time) {
	p.lastRequestID++
	p.inFlightBatches[p.lastRequestID] = b
	q.markSent(b, sender, p.lastRequestID, now)
	item := &multiraftv1.AppendItem{
		RequestId:       p.lastRequestID,
		TopicId:         p.topicID,
		Partition:       q.partition,
		FirstSentMsAgo:  b.millisSinceFirstSend(now),
		KeepTimestamps:  p.cfg.KeepTimestamps,
		KeepOffsets:     p.cfg.KeepOffsets,
		AppendTimeMs:    b.appendTimeMillis,
		TransactionalId: p.transactionalID,
		Content:         &multiraftv1.AppendItem_Batch{Batch: b.encodedWithSequence},
	}

	if p.client.cfg.Tracer != nil {
		p.traceBatch(b)
		item.Traceparent = b.span.At().Traceparent()
	}
	if item.Traceparent == "" {
		item.Traceparent = b.requestTraceparent
	}
	sender.send(item)
}

// senderFor returns the sender for the leader of q's partition. If the leader is unknown, it picks
// any node, which forwards the batch to the leader.
//
// It returns nil if q has batches in flight on a different sender. q must then wait, because two
// senders could reorder its batches.
func (p *Producer) senderFor(q *partitionQueue, now time.Time) appendSender {
	addr := ""
	if q.leaderNodeID != 0 {
		addr = p.client.addressBook.usableNodeAddr(q.leaderNodeID, now)
	}

	switch {
	case addr == "" && q.inFlightSender != nil && p.sendersByAddr[q.inFlightSender.address()] == q.inFlightSender:
		return q.inFlightSender
	case addr == "":
		addr = p.client.addressBook.addrsToTry(q.leaderNodeID, now)[0]
	}

	sender := p.sendersByAddr[addr]
	if q.inFlightBatchCount > 0 && sender != q.inFlightSender {
		return nil
	}
	if sender != nil {
		return sender
	}
	return p.startSender(addr, q, now)
}

// startSender starts a sender to addr. If it cannot create a connection, it schedules a retry for q
// and returns nil.
func (p *Producer) startSender(addr string, q *partitionQueue, now time.Time) appendSender {
	conn, err := p.client.rpcClient.getOrCreateConn(addr)
	if err != nil {
		e := errorFromStatus("append", err)
		e.requestNotSent = true
		q.pauseForRetry(e, now)
		return nil
	}

	if p.cfg.Unary {
		p.sendersByAddr[addr] = newUnarySender(p.ctx, conn, addr, p, &p.wg)
	} else {
		p.sendersByAddr[addr] = newStreamSender(p.ctx, conn, addr, p, &p.wg)
	}
	return p.sendersByAddr[addr]
}

// collectCompletedBatches passes the completed batches at the front of q to the ackNotifier.
func (p *Producer) collectCompletedBatches(q *partitionQueue, now time.Time) {
	popped := q.popCompletedBatches(now)
	if len(popped) == 0 {
		return
	}

	for _, b := range popped {
		if p.cfg.KeepOffsets && b.ack.Err != nil && q.offsetPreservationErr == nil {
			q.offsetPreservationErr = fmt.Errorf(
				"append: an earlier batch for partition %d has failed, and ProducerConfig.KeepOffsets is set: %w",
				q.partition, b.ack.Err)
		}
	}

	p.ackNotifier.undeliveredBatches = append(p.ackNotifier.undeliveredBatches, popped...)
	p.ackNotifier.lastCompletedBatch = popped[len(popped)-1]
	signalWithoutBlocking(p.ackNotifier.wake)
}

// handleAppendResults processes a node's responses to appended batches. It implements
// appendResultHandler.
func (p *Producer) handleAppendResults(sender appendSender, results []appendResult) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	touched := make(map[*partitionQueue]struct{}, len(results))
	for _, o := range results {
		b, ok := p.inFlightBatches[o.requestID]
		if !ok {
			// The Producer no longer waits for this request, or this is a duplicate response.
			continue
		}

		delete(p.inFlightBatches, o.requestID)
		touched[b.queue] = struct{}{}
		if o.err == nil {
			p.client.addressBook.markHealthy(sender.address())
			b.queue.handleAck(b, receiptFromProto(o.receipt))
			continue
		}

		b.queue.handleError(b, o.err, now)
		p.rerouteAfterError(b.queue, sender, o.err, now)
	}

	for q := range touched {
		p.sendAndScheduleQueue(q, now)
	}
}

// rerouteAfterError updates the leader and the sender of q after an append has failed with e, so
// that the retry goes to the right node.
func (p *Producer) rerouteAfterError(q *partitionQueue, sender appendSender, e *Error, now time.Time) {
	switch e.Reason {
	case NotLeader:
		node, addr := e.leaderHint()
		p.client.addressBook.setNodeAddr(node, addr)
		q.leaderNodeID = node
	case Stopping, WrongCluster, "":
		p.client.addressBook.markFailed(sender.address(), now, e)
		q.leaderNodeID = 0
	case NoLeader, ReplicaFailed, OutcomeUnknown, UnknownTopic, UnknownPartition:
		q.leaderNodeID = 0
	default:
		return // other errors do not mean that the batch went to the wrong node
	}
	q.inFlightSender = nil
}

// untrackInFlightBatches removes the batches of q from p.inFlightBatches, so that late responses to
// them are ignored. If sender is not nil, it removes only the batches that are in flight on that
// sender.
func (p *Producer) untrackInFlightBatches(q *partitionQueue, sender appendSender) {
	for _, b := range q.closedBatches {
		if b.inFlightSender != nil && (sender == nil || b.inFlightSender == sender) {
			delete(p.inFlightBatches, b.requestID)
		}
	}
}

// handleSenderFailure discards a failed sender and schedules a retry of its batches in flight. It
// implements appendResultHandler.
func (p *Producer) handleSenderFailure(sender appendSender, e *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	sender.stop()
	if p.sendersByAddr[sender.address()] == sender {
		delete(p.sendersByAddr, sender.address())
	}

	now := time.Now()
	if !p.closed {
		p.client.addressBook.markFailed(sender.address(), now, e)
	}

	for _, q := range p.partitionQueues {
		p.untrackInFlightBatches(q, sender)
		q.handleSenderFailure(sender, e, now)
		if q.inFlightSender == sender {
			q.inFlightSender = nil
			q.leaderNodeID = 0
		}
		p.sendAndScheduleQueue(q, now)
	}
}

// runTimerLoop calls processActiveQueues whenever a linger time, a backoff or a timeout expires.
func (p *Producer) runTimerLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.wakeTimerLoop:
		case <-timer.C:
		}
		timer.Reset(p.processActiveQueues(time.Now()))
	}
}

// processActiveQueues processes every queue that has batches. It returns how long runTimerLoop
// should wait before calling it again.
func (p *Producer) processActiveQueues(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.nextQueueCheckAt = now.Add(idleQueueCheckInterval)
	needsRefresh := p.lastRequestID != p.requestIDAtLastRefresh && now.After(p.nextMetadataRefreshAt)
	p.dropIdleQueues()
	for _, q := range p.activeQueues {
		p.enforceTimeouts(q, now)
		p.sendReadyBatches(q, now)
		needsRefresh = needsRefresh || q.leaderNodeID == 0 || q.needsProducerID
		if at := q.nextDeadline(now, p.cfg.Linger, p.cfg.InFlight); at.Before(p.nextQueueCheckAt) {
			p.nextQueueCheckAt = at
		}
	}

	if needsRefresh {
		signalWithoutBlocking(p.metadataRefresher.wake)
	}
	return max(p.nextQueueCheckAt.Sub(now), time.Millisecond)
}

// dropIdleQueues removes idle queues from p.activeQueues. runTimerLoop scans that list up to once
// per millisecond, so the list must not grow with the partition count.
func (p *Producer) dropIdleQueues() {
	p.activeQueues = slices.DeleteFunc(p.activeQueues, func(q *partitionQueue) bool {
		q.isListedAsActive = !q.isIdle()
		return !q.isListedAsActive
	})
}

// enforceTimeouts checks two timeouts for q. If a node's response to a batch is overdue, it stops
// the sender, so that the batch is retried. If ProducerConfig.DeliveryTimeout has expired, it fails
// the batches of q.
func (p *Producer) enforceTimeouts(q *partitionQueue, now time.Time) {
	b := q.oldestPendingBatch()
	if b == nil {
		return
	}

	// The wait for a response starts when the upload has ended.
	for _, sent := range q.sendWindow(p.cfg.InFlight) {
		if sent.inFlightSender != nil && sent.inFlightSender.mayBeUploading(sent.requestID, now) {
			sent.lastSentAt = now
		}
	}

	if b.inFlightSender != nil && now.Sub(b.lastSentAt) > appendTimeout {
		b.inFlightSender.stop() // this triggers handleSenderFailure, which retries the batches
		if addr := b.inFlightSender.address(); p.sendersByAddr[addr] == b.inFlightSender {
			delete(p.sendersByAddr, addr)
		}
	}

	// A first attempt is not late while the batches of other partitions are being uploaded ahead of it.
	if b.inFlightSender != nil && q.consecutiveFailures == 0 {
		if at := b.inFlightSender.queuedUntil(b.requestID); at.After(q.deliveryTimeoutStart) {
			q.deliveryTimeoutStart = at
		}
	}

	if p.cfg.DeliveryTimeout == 0 || now.Sub(q.deliveryTimeoutStart) < p.cfg.DeliveryTimeout {
		return
	}

	p.untrackInFlightBatches(q, nil)
	if q.lastErr != nil {
		q.failAllBatches(fmt.Errorf("%w: %w", ErrTimedOut, q.lastErr))
	} else {
		q.failAllBatches(ErrTimedOut)
	}
}
