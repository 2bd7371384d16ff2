package client

import (
	"fmt"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	idleTickInterval        = time.Second            // timer interval when no deadline is earlier
	refreshIntervalMin      = 100 * time.Millisecond // minimum time between runs of the refresher
	metadataRefreshInterval = time.Minute            // how often to check for added partitions
)

// sendReady sends the batches of q that can be sent now, and passes its completed batches to the
// ackNotifier.
func (p *Producer) sendReady(q *partitionQueue, now time.Time) {
	q.endStall()
	if q.inFlight == 0 && p.client.rpc.closed.Load() { // a closed Client never reconnects
		q.failAllBatches(ErrClosed)
	}
	if q.inFlight == 0 && q.fatalErr != nil {
		q.failAllBatches(q.fatalErr)
	}
	p.collectCompleted(q, now) // completed batches must not count against the in-flight limit
	if q.shouldClose(now, p.cfg.Linger, p.cfg.InFlight) {
		q.closeOpenBatch(now)
	}
	if p.compressesLocked() {
		p.compressor.enqueue(q)
	}
	for b := q.nextSendable(now, p.cfg.InFlight); b != nil; b = q.nextSendable(now, p.cfg.InFlight) {
		if err := q.seal(b); err != nil {
			b.complete(Receipt{}, err)
			p.collectCompleted(q, now)
			continue
		}
		sender := p.senderFor(q, now)
		if sender == nil {
			break
		}
		p.sendBatch(q, b, sender, now)
	}
}

// advanceQueue sends the batches of q that are ready. It then wakes the timer goroutine or the
// refresher if q needs them. Only the timer goroutine calls sendReady directly.
func (p *Producer) advanceQueue(q *partitionQueue, now time.Time) {
	p.sendReady(q, now)
	p.scheduleTick(q, now)
	if !q.idle() && (q.needsProducerID || q.leader == 0 && q.failures > 0) {
		notify(p.refresher.wake)
	}
}

// scheduleTick makes sure that the timer goroutine processes q when its linger time or backoff
// ends.
func (p *Producer) scheduleTick(q *partitionQueue, now time.Time) {
	if !q.inActiveList && !q.idle() {
		q.inActiveList, p.activeQueues = true, append(p.activeQueues, q)
	}
	if at := q.nextDeadline(now, p.cfg.Linger, p.cfg.InFlight); at.Before(p.nextTick) {
		p.nextTick = at
		notify(p.wakeTimers)
	}
}

func (p *Producer) sendBatch(q *partitionQueue, b *batch, sender appendSender, now time.Time) {
	p.lastRequestID++
	p.inFlight[p.lastRequestID] = b
	q.markSent(b, sender, p.lastRequestID, now)
	item := &multiraftv1.AppendItem{RequestId: p.lastRequestID, TopicId: p.topicID, Partition: q.partition, FirstSentMsAgo: b.firstSentAgo(now),
		Content: &multiraftv1.AppendItem_Batch{Batch: b.sealedBytes}}
	if p.client.cfg.Tracer != nil {
		p.traceBatch(b)
		item.Traceparent = b.span.At().Traceparent()
	}
	if item.Traceparent == "" {
		item.Traceparent = b.itemTraceparent
	}
	sender.send(item)
}

// senderFor returns the sender to the leader of q's partition. If the leader is unknown, it picks
// any node, which forwards the batch. It returns nil if q must wait: a queue switches senders only
// when it has nothing in flight, because two senders could reorder its batches.
func (p *Producer) senderFor(q *partitionQueue, now time.Time) appendSender {
	addr := ""
	if q.leader != 0 {
		addr = p.client.addrs.usableAddr(q.leader, now)
	}
	switch {
	case addr == "" && q.sender != nil && p.senders[q.sender.address()] == q.sender:
		return q.sender
	case addr == "":
		addr = p.client.addrs.addrsToTry(q.leader, now)[0]
	}
	sender := p.senders[addr]
	if q.inFlight > 0 && sender != q.sender {
		return nil
	}
	if sender != nil {
		return sender
	}
	return p.startSender(addr, q, now)
}

// startSender starts a sender to addr. If there is no connection, it stalls q and returns nil.
func (p *Producer) startSender(addr string, q *partitionQueue, now time.Time) appendSender {
	conn, err := p.client.rpc.conn(addr)
	if err != nil {
		e := fromStatus("append", err)
		e.unsent = true
		q.stall(e, now)
		return nil
	}
	if p.cfg.Unary {
		p.senders[addr] = newUnarySender(p.ctx, conn, addr, p, &p.wg)
	} else {
		p.senders[addr] = newStreamSender(p.ctx, conn, addr, p, &p.wg)
	}
	return p.senders[addr]
}

// collectCompleted passes the completed batches at the front of q to the ackNotifier.
func (p *Producer) collectCompleted(q *partitionQueue, now time.Time) {
	popped := q.popCompleted(now)
	if len(popped) == 0 {
		return
	}
	p.notifier.undelivered = append(p.notifier.undelivered, popped...)
	p.notifier.lastCompleted = popped[len(popped)-1]
	notify(p.notifier.wake)
}

// handleResults processes a node's responses to appended batches. It implements
// appendResultHandler.
func (p *Producer) handleResults(sender appendSender, results []appendResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	touched := make(map[*partitionQueue]struct{}, len(results))
	for _, o := range results {
		b, ok := p.inFlight[o.requestID]
		if !ok {
			continue // the batch was abandoned, or this is a duplicate response
		}
		delete(p.inFlight, o.requestID)
		touched[b.queue] = struct{}{}
		if o.err == nil {
			p.client.addrs.markHealthy(sender.address())
			b.queue.handleAck(b, receiptOf(o.receipt))
			continue
		}
		b.queue.handleError(b, o.err, now)
		p.reroute(b.queue, sender, o.err, now)
	}
	for q := range touched {
		p.advanceQueue(q, now)
	}
}

// reroute updates the leader and the sender of q after an append has failed with e.
func (p *Producer) reroute(q *partitionQueue, sender appendSender, e *Error, now time.Time) {
	switch e.Reason {
	case NotLeader:
		node, addr := e.leaderHint()
		p.client.addrs.setAddr(node, addr)
		q.leader = node
	case Stopping, WrongCluster, "":
		p.client.addrs.markFailed(sender.address(), now, e)
		q.leader = 0
	case NoLeader, ReplicaFailed, OutcomeUnknown, UnknownTopic, UnknownPartition:
		q.leader = 0
	default:
		return // other errors do not mean that the batch went to the wrong node
	}
	q.sender = nil
}

// dropInFlight stops tracking the requests of q that are in flight on sender, or on any sender if
// sender is nil.
func (p *Producer) dropInFlight(q *partitionQueue, sender appendSender) {
	for _, b := range q.batches {
		if b.sender != nil && (sender == nil || b.sender == sender) {
			delete(p.inFlight, b.requestID)
		}
	}
}

// handleSenderFailure discards a failed sender and schedules a retry of its batches in flight. It
// implements appendResultHandler.
func (p *Producer) handleSenderFailure(sender appendSender, e *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sender.stop()
	if p.senders[sender.address()] == sender {
		delete(p.senders, sender.address())
	}
	now := time.Now()
	if !p.closed {
		p.client.addrs.markFailed(sender.address(), now, e)
	}
	for _, q := range p.queues {
		p.dropInFlight(q, sender)
		q.handleSenderFailure(sender, e, now)
		if q.sender == sender {
			q.sender, q.leader = nil, 0
		}
		p.advanceQueue(q, now)
	}
}

// runTimers calls tick whenever a linger time, a backoff or a timeout expires.
func (p *Producer) runTimers() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.wakeTimers:
		case <-timer.C:
		}
		timer.Reset(p.tick(time.Now()))
	}
}

// tick processes every queue that is not idle and returns the delay until the next tick.
func (p *Producer) tick(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nextTick = now.Add(idleTickInterval)
	needsRefresh := p.lastRequestID != p.requestIDAtRefresh && now.After(p.refreshAt)
	p.dropIdleQueues()
	for _, q := range p.activeQueues {
		p.enforceTimeouts(q, now)
		p.sendReady(q, now)
		needsRefresh = needsRefresh || q.leader == 0 || q.needsProducerID
		if at := q.nextDeadline(now, p.cfg.Linger, p.cfg.InFlight); at.Before(p.nextTick) {
			p.nextTick = at
		}
	}
	if needsRefresh {
		notify(p.refresher.wake)
	}
	return max(p.nextTick.Sub(now), time.Millisecond)
}

// dropIdleQueues removes idle queues from p.activeQueues. The timer scans that list up to once per
// millisecond, so the list must not grow with the partition count.
func (p *Producer) dropIdleQueues() {
	p.activeQueues = slices.DeleteFunc(p.activeQueues, func(q *partitionQueue) bool {
		q.inActiveList = !q.idle()
		return !q.inActiveList
	})
}

// enforceTimeouts stops the sender of q if a response is overdue, and fails the batches of q if
// DeliveryTimeout has expired.
func (p *Producer) enforceTimeouts(q *partitionQueue, now time.Time) {
	b := q.oldestPending()
	if b == nil {
		return
	}
	if b.sender != nil && now.Sub(b.sentAt) > appendTimeout {
		b.sender.stop() // its batches in flight are then retried through handleSenderFailure
		if addr := b.sender.address(); p.senders[addr] == b.sender {
			delete(p.senders, addr)
		}
	}
	if p.cfg.DeliveryTimeout == 0 || now.Sub(q.oldestBatchSince) < p.cfg.DeliveryTimeout {
		return
	}
	p.dropInFlight(q, nil)
	if q.lastErr != nil {
		q.failAllBatches(fmt.Errorf("%w: %w", ErrTimedOut, q.lastErr))
	} else {
		q.failAllBatches(ErrTimedOut)
	}
}
