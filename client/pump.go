package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	idleInterval  = time.Second            // pace looks this often when nothing calls for it
	choreInterval = 100 * time.Millisecond // chores run at most this often
	lookInterval  = time.Minute            // a topic may have got partitions
)

// pump moves l along: whatever can be sent now is given to a courier, whatever is settled to deliver.
func (p *Producer) pump(l *lane, now time.Time) {
	l.drain()
	if l.inFlight == 0 && p.client.rpc.closed.Load() { // no connection will ever come
		l.abandon(ErrClosed)
	}
	if l.inFlight == 0 && l.stranded != nil {
		l.abandon(l.stranded)
	}
	p.settle(l, now) // what is settled would count against the window
	if l.due(now, p.cfg.Linger, p.cfg.InFlight) {
		l.close(now)
	}
	if p.compresses() {
		p.compressor.pack(l)
	}
	for b := l.next(now, p.cfg.InFlight); b != nil; b = l.next(now, p.cfg.InFlight) {
		if err := l.freeze(b); err != nil {
			b.settle(Receipt{}, err)
			p.settle(l, now)
			continue
		}
		via := p.route(l, now)
		if via == nil {
			break
		}
		p.dispatch(l, b, via, now)
	}
}

// move is pump for all but pace: it tells pace and chores what they did not know.
func (p *Producer) move(l *lane, now time.Time) {
	p.pump(l, now)
	p.arm(l, now)
	if !l.idle() && (l.needsID || l.leader == 0 && l.failures > 0) {
		notify(p.refresher.wake)
	}
}

// arm makes pace look in time for l.
func (p *Producer) arm(l *lane, now time.Time) {
	if !l.watched && !l.idle() {
		l.watched, p.busy = true, append(p.busy, l)
	}
	if at := l.wake(now, p.cfg.Linger, p.cfg.InFlight); at.Before(p.wakeAt) {
		p.wakeAt = at
		notify(p.wakePace)
	}
}

func (p *Producer) dispatch(l *lane, b *batch, via courier, now time.Time) {
	p.requests++
	p.inFlight[p.requests] = b
	l.sent(b, via, p.requests, now)
	item := &multiraftv1.AppendItem{RequestId: p.requests, TopicId: p.id, Partition: l.partition, FirstSentMsAgo: b.firstSentAgo(now),
		Content: &multiraftv1.AppendItem_Batch{Batch: b.encoded}}
	if p.client.cfg.Tracer != nil {
		p.traceBatch(b)
		item.Traceparent = b.span.At().Traceparent()
	}
	if item.Traceparent == "" {
		item.Traceparent = b.traceparent
	}
	via.send(item)
}

// route finds the courier for l: to its leader's node, else to any, which will forward. Batches in flight
// pin it: two couriers could change their order, so a lane changes over when nothing is in flight.
func (p *Producer) route(l *lane, now time.Time) courier {
	addr := ""
	if l.leader != 0 {
		addr = p.client.dir.addr(l.leader, now)
	}
	switch {
	case addr == "" && l.via != nil && p.couriers[l.via.address()] == l.via:
		return l.via
	case addr == "":
		addr = p.client.dir.order(l.leader, now)[0]
	}
	via := p.couriers[addr]
	if l.inFlight > 0 && via != l.via {
		return nil
	}
	if via != nil {
		return via
	}
	return p.hire(addr, l, now)
}

// hire starts a courier to addr; nil, with l stalled, when there cannot be one.
func (p *Producer) hire(addr string, l *lane, now time.Time) courier {
	conn, err := p.client.rpc.conn(addr)
	if err != nil {
		e := fromStatus("append", err)
		e.unsent = true
		l.stall(e, now)
		return nil
	}
	if p.cfg.Unary {
		p.couriers[addr] = newCalls(p.ctx, conn, addr, p, &p.wg)
	} else {
		p.couriers[addr] = newStream(p.ctx, conn, addr, p, &p.wg)
	}
	return p.couriers[addr]
}

// settle hands settled batches to deliver.
func (p *Producer) settle(l *lane, now time.Time) {
	popped := l.pop(now)
	if len(popped) == 0 {
		return
	}
	p.notifier.acks = append(p.notifier.acks, popped...)
	p.notifier.lastAck = popped[len(popped)-1]
	notify(p.notifier.wake)
}

// answered implements sender.
func (p *Producer) answered(via courier, outcomes []outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	touched := make(map[*lane]struct{}, len(outcomes))
	for _, o := range outcomes {
		b, ok := p.inFlight[o.request]
		if !ok {
			continue // given up on, or answered twice
		}
		delete(p.inFlight, o.request)
		touched[b.lane] = struct{}{}
		if o.err == nil {
			p.client.dir.succeeded(via.address())
			b.lane.acked(b, receiptOf(o.receipt))
			continue
		}
		b.lane.refused(b, o.err, now)
		p.reroute(b.lane, via, o.err, now)
	}
	for l := range touched {
		p.move(l, now)
	}
}

// reroute draws the conclusions from a refusal for where l is led.
func (p *Producer) reroute(l *lane, via courier, e *Error, now time.Time) {
	switch e.Reason {
	case NotLeader:
		node, addr := e.leader()
		p.client.dir.hint(node, addr)
		l.leader = node
	case Stopping, WrongCluster, "":
		p.client.dir.failed(via.address(), now, e)
		l.leader = 0
	case NoLeader, ReplicaFailed, OutcomeUnknown, UnknownTopic, UnknownPartition:
		l.leader = 0
	default:
		return // the leader, or the batch itself
	}
	l.via = nil
}

// forget drops the requests of l that are in flight on via, or, with nil, on any courier.
func (p *Producer) forget(l *lane, via courier) {
	for _, b := range l.queue {
		if b.via != nil && (via == nil || b.via == via) {
			delete(p.inFlight, b.request)
		}
	}
}

// lost implements sender.
func (p *Producer) lost(via courier, e *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	via.stop()
	if p.couriers[via.address()] == via {
		delete(p.couriers, via.address())
	}
	now := time.Now()
	if !p.closed {
		p.client.dir.failed(via.address(), now, e)
	}
	for _, l := range p.lanes {
		p.forget(l, via)
		l.lost(via, e, now)
		if l.via == via {
			l.via, l.leader = nil, 0
		}
		p.move(l, now)
	}
}

// pace runs what time makes due.
func (p *Producer) pace() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.wakePace:
		case <-timer.C:
		}
		timer.Reset(p.tick(time.Now()))
	}
}

// tick looks at every lane that is not idle, and returns when to look again.
func (p *Producer) tick(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wakeAt = now.Add(idleInterval)
	chores := p.requests != p.looked && now.After(p.lookAt)
	p.dropIdle()
	for _, l := range p.busy {
		p.expire(l, now)
		p.pump(l, now)
		chores = chores || l.leader == 0 || l.needsID
		if at := l.wake(now, p.cfg.Linger, p.cfg.InFlight); at.Before(p.wakeAt) {
			p.wakeAt = at
		}
	}
	if chores {
		notify(p.refresher.wake)
	}
	return max(p.wakeAt.Sub(now), time.Millisecond)
}

// dropIdle keeps a tick, of which there may be one every millisecond, from costing more with each partition of the topic.
func (p *Producer) dropIdle() {
	p.busy = slices.DeleteFunc(p.busy, func(l *lane) bool {
		l.watched = !l.idle()
		return !l.watched
	})
}

// expire ends couriers that do not answer, and batches that were tried for too long.
func (p *Producer) expire(l *lane, now time.Time) {
	b := l.oldest()
	if b == nil {
		return
	}
	if b.via != nil && now.Sub(b.sentAt) > answerTimeout {
		b.via.stop() // what is in flight on it comes back as lost
		if addr := b.via.address(); p.couriers[addr] == b.via {
			delete(p.couriers, addr)
		}
	}
	if p.cfg.DeliveryTimeout == 0 || now.Sub(l.headSince) < p.cfg.DeliveryTimeout {
		return
	}
	p.forget(l, nil)
	if l.lastErr != nil {
		l.abandon(fmt.Errorf("%w: %w", ErrTimedOut, l.lastErr))
	} else {
		l.abandon(ErrTimedOut)
	}
}

// refresher looks up partition leaders and obtains new producer IDs for a Producer, in a goroutine
// of its own so that these RPCs do not delay sends.
type refresher struct {
	p    *Producer
	wake chan struct{} // requests a refresh; capacity 1
}

// chores makes the calls that lanes need: who leads, and new producer ids.
func (r *refresher) chores() {
	for {
		select {
		case <-r.p.ctx.Done():
			return
		case <-r.wake:
		}
		r.renewIDs()
		r.findLeaders()
		if sleep(r.p.ctx, choreInterval) != nil {
			return
		}
		notify(r.p.wakePace) // which decides whether there is more to do
	}
}

// findLeaders asks where the topic is led, and how many partitions it has. A failure shows in the batches that wait for it, unless it ends them.
func (r *refresher) findLeaders() {
	ctx, cancel := context.WithTimeout(r.p.ctx, attemptTimeout)
	defer cancel()
	desc, err := r.p.client.Describe(ctx, r.p.topic, false)
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	now := time.Now()
	r.strand(err, now)
	if err == nil && desc.GetTopicId() == r.p.id {
		r.p.extend(desc, recordbatch.Producer{ID: r.p.lanes[0].producer.ID, Epoch: r.p.lanes[0].producer.Epoch})
	}
	for i, l := range r.p.lanes {
		if err == nil && i < len(desc.GetPartitions()) && desc.GetTopicId() == r.p.id {
			info := desc.GetPartitions()[i]
			l.led(info.GetLeader(), info.GetTerm(), now)
		}
		r.p.move(l, now)
	}
}

// renewIDs gives a producer id to each lane that waits for one. They share one: sequences are per partition.
func (r *refresher) renewIDs() {
	if len(r.renewable()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(r.p.ctx, attemptTimeout)
	defer cancel()
	id, err := r.p.client.rpc.newProducerID(ctx)
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	now := time.Now()
	r.strand(err, now)
	for _, l := range r.p.lanes {
		if !l.renewable() {
			continue
		}
		if err == nil {
			l.renew(id)
		} else {
			l.lastErr = err
		}
		r.p.move(l, now)
	}
}

// strand has all that waits fail when err says that another cluster has all addresses at which anybody answers, or that no node
// lets the producer do that. What is in flight is waited for: whoever has it will say that it is not stored.
func (r *refresher) strand(err error, now time.Time) {
	var e *Error
	if !errors.As(err, &e) || e.Reason != WrongCluster && !e.denied() {
		return
	}
	refusal := *e
	refusal.Op = "append"
	for _, l := range r.p.lanes {
		if !l.idle() {
			l.stalled, l.stranded = true, &refusal
			r.p.move(l, now)
		}
	}
}

func (r *refresher) renewable() (lanes []*lane) {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	for _, l := range r.p.lanes {
		if l.renewable() {
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// ackNotifier passes the results of batches to ProducerConfig.OnAck and to Tickets. Producer.mu
// guards acks and lastAck.
type ackNotifier struct {
	p       *Producer
	acks    []*batch      // completed batches whose results have not been delivered yet
	lastAck *batch        // the batch most recently added to acks
	wake    chan struct{} // signals that acks has grown; capacity 1
}

// deliver tells the fate of batches, in order.
func (n *ackNotifier) deliver() {
	for {
		n.p.mu.Lock()
		acks := n.acks
		n.acks = nil
		n.p.mu.Unlock()
		for _, b := range acks {
			n.tell(b)
		}
		if len(acks) > 0 {
			continue
		}
		select {
		case <-n.wake:
		case <-n.p.ctx.Done():
			if n.told() {
				return
			}
		}
	}
}

func (n *ackNotifier) tell(b *batch) {
	n.p.cfg.OnAck(b.ack)
	n.p.mu.Lock()
	if n.p.failure == nil {
		n.p.failure = b.ack.Err
	}
	n.p.release(b.bytes)
	n.p.mu.Unlock()
	close(b.done)
}

func (n *ackNotifier) told() bool {
	n.p.mu.Lock()
	defer n.p.mu.Unlock()
	return len(n.acks) == 0
}
