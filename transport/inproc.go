package transport

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/mem"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// NetworkFaults configures the faults that an InprocNetwork injects. The zero value injects none.
type NetworkFaults struct {
	// LossPerMille and DuplicatePerMille are the chances in 1000 that a frame is dropped or
	// duplicated. The sender is not notified of a dropped frame.
	LossPerMille, DuplicatePerMille uint64
	// The latency of a frame is uniformly distributed between DelayMin and DelayMax.
	DelayMin, DelayMax time.Duration
	// ChunkLossPerMille is the chance in 1000 that a snapshot chunk or its response is lost, which
	// breaks the stream. ChunkCorruptPerMille is the chance in 1000 that a bit in a chunk is
	// flipped.
	ChunkLossPerMille, ChunkCorruptPerMille uint64
	// LongDelayPerMille is the chance in 1000 that a frame is delayed by up to LongDelayMax instead
	// of up to DelayMax.
	LongDelayPerMille uint64
	// DelayedDuplicatePerMille is the chance in 1000 that the second copy of a duplicated frame
	// is delayed by up to LongDelayMax.
	DelayedDuplicatePerMille uint64
	LongDelayMax             time.Duration
	// FlushDelay is the delay between queueing a message and flushing the queue. It simulates a
	// busy link, on which messages accumulate into larger frames.
	FlushDelay time.Duration
	// AllowReordering lets a frame with a shorter delay overtake earlier frames. Otherwise the
	// frames from one node to another arrive in order.
	AllowReordering bool
}

// InprocNetwork is an in-process network with fault injection. It starts no goroutine and reads no
// clock. It uses two functions instead: schedule runs f after a delay (never synchronously), and
// rand returns a number in [0, n).
//
// With a single-threaded scheduler and a seeded rand, the network is deterministic. With
// time.AfterFunc, it can connect real nodes. Every frame is encoded and decoded as in a Transport,
// so that nodes share no memory.
type InprocNetwork struct {
	// OnCorruptFrame is called if a frame cannot be decoded, which means that the codec has a bug.
	// The default panics. It may be replaced before the network is used.
	OnCorruptFrame func(error)

	schedule func(delay time.Duration, f func())
	rand     func(n uint64) uint64
	counters Counters

	mu           sync.Mutex
	faults       NetworkFaults
	outboxLimits OutboxLimits
	// concurrentSnapshotsMax limits the snapshots that each node sends concurrently.
	concurrentSnapshotsMax int
	endpointsByNode        map[uint64]*InprocEndpoint
	outboundQueues         map[nodePair]*inprocOutboundQueue
	blockedNodePairs       map[nodePair]bool
	extraDelay             map[nodePair]time.Duration
	// snapshotTransfers holds the transfers in progress, oldest first.
	snapshotTransfers []*inprocSnapshotTransfer
}

type nodePair struct{ from, to uint64 }

// InprocEndpoint is one node's endpoint in an InprocNetwork. It is the counterpart of Transport.
type InprocEndpoint struct {
	net           *InprocNetwork
	identity      Identity
	receiver      Receiver
	chunkReceiver SnapshotChunkReceiver // nil if the node does not accept snapshots
}

// inprocOutboundQueue holds the messages that one node has queued for another node. It is replaced
// when the sending node restarts. It is kept across reconnects, because it records which lost
// append messages were already reported to the sending node.
//
// Invariant: at most one flush is scheduled at a time, and flushScheduled is true while one is.
type inprocOutboundQueue struct {
	nodes          nodePair
	from           *InprocEndpoint
	outbox         *Outbox
	conn           *inprocConn  // nil while disconnected
	frame          raftv1.Frame // reused, as in a sendQueue
	flushScheduled bool
}

// inprocConn is a simulated connection. It ends when the destination node restarts.
type inprocConn struct {
	to     *InprocEndpoint
	closed bool
	// inFlightFrameQueue holds the frames in flight when reordering is off. Each scheduled
	// delivery takes the oldest frame from this queue, so frames arrive in order despite random
	// delays.
	inFlightFrameQueue fifo[mem.BufferSlice]
	inFlightFrameCount int
	// lastSentSeq is the sequence number of the last frame sent, and highestArrivedSeq the highest
	// sequence number that has arrived.
	lastSentSeq, highestArrivedSeq uint64
	// framesAwaitingReceiver holds the frames that have arrived but were not passed to the Receiver
	// yet. deliveryInProgress is true while a goroutine is passing them to the Receiver; only one
	// goroutine at a time may do so.
	framesAwaitingReceiver fifo[mem.BufferSlice]
	deliveryInProgress     bool
	decoder                inprocDecoder // used only by that goroutine
}

// NewInprocNetwork returns a network with no nodes and no faults.
func NewInprocNetwork(schedule func(delay time.Duration, f func()), rand func(n uint64) uint64) *InprocNetwork {
	return &InprocNetwork{
		OnCorruptFrame:         func(err error) { panic(err) },
		schedule:               schedule,
		rand:                   rand,
		outboxLimits:           OutboxLimits{}.withDefaults(),
		concurrentSnapshotsMax: concurrentSnapshotsMax,
		endpointsByNode:        make(map[uint64]*InprocEndpoint),
		outboundQueues:         make(map[nodePair]*inprocOutboundQueue),
		blockedNodePairs:       make(map[nodePair]bool),
	}
}

// SetFaults sets the faults for the frames sent from now on, and clears all delays set by
// SetExtraDelay.
func (n *InprocNetwork) SetFaults(f NetworkFaults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = f
	n.extraDelay = nil
}

// SetLimits sets the per-peer queue limits to l, for nodes attached after this call. It also sets
// the number of snapshots that a node may send concurrently. Zero values select the defaults of
// Config.
func (n *InprocNetwork) SetLimits(l OutboxLimits, snapshots int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.outboxLimits = l.withDefaults()
	n.concurrentSnapshotsMax = cmp.Or(snapshots, concurrentSnapshotsMax)
}

// SetExtraDelay adds a random delay of up to delayMax to every frame sent in one direction between
// two nodes. A delayMax of 0 removes the delay.
func (n *InprocNetwork) SetExtraDelay(from, to uint64, delayMax time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.extraDelay == nil {
		n.extraDelay = make(map[nodePair]time.Duration)
	}
	n.extraDelay[nodePair{from, to}] = delayMax
}

// Counters returns the network's counters.
func (n *InprocNetwork) Counters() *Counters { return &n.counters }

// Attach adds a node to the network. Attaching a node again simulates its restart: the old endpoint
// is detached, and the frames in flight to and from it are lost.
func (n *InprocNetwork) Attach(id Identity, r Receiver) *InprocEndpoint {
	l := &InprocEndpoint{net: n, identity: id, receiver: r}
	n.mu.Lock()
	n.endpointsByNode[id.NodeID] = l
	broken := n.disconnectQueues(func(p *inprocOutboundQueue) bool {
		return p.nodes.from == id.NodeID || p.nodes.to == id.NodeID
	})
	streams := n.disconnectSnapshotStreams()
	n.mu.Unlock()

	n.scheduleFlushes(broken)
	n.scheduleSnapshotStreamErrors(streams)
	return l
}

// CutLink breaks the connection from one node to the other, in that direction only. Frames in
// flight are lost. Until RestoreLink is called, new messages are dropped and appends are reported
// as lost.
func (n *InprocNetwork) CutLink(from, to uint64) {
	n.mu.Lock()
	n.blockedNodePairs[nodePair{from, to}] = true
	broken := n.disconnectQueues(func(p *inprocOutboundQueue) bool { return p.nodes == nodePair{from, to} })
	streams := n.disconnectSnapshotStreams()
	n.mu.Unlock()
	n.scheduleFlushes(broken)
	n.scheduleSnapshotStreamErrors(streams)
}

// RestoreLink undoes CutLink. The next send reconnects.
func (n *InprocNetwork) RestoreLink(from, to uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.blockedNodePairs, nodePair{from, to})
}

// Send queues the Raft message e for the given node, like Transport.Send.
func (l *InprocEndpoint) Send(to uint64, e *raftv1.Envelope) {
	l.net.counters.countEnvelopeOutcome(l.net.enqueueMessage(l, to, func(o *Outbox) QueueOutcome { return o.Add(e) }))
}

// SendControl queues the control message c for the given node, like Transport.SendControl.
func (l *InprocEndpoint) SendControl(to uint64, c *raftv1.Control) {
	l.net.counters.countControlMessageOutcome(l.net.enqueueMessage(l, to, func(o *Outbox) QueueOutcome {
		return o.AddControlMessage(c)
	}))
}

// SendNodeReport queues the node status report r for the given node, like Transport.SendNodeReport.
func (l *InprocEndpoint) SendNodeReport(to uint64, r *raftv1.NodeReport) {
	l.net.counters.countNodeReportOutcome(l.net.enqueueMessage(l, to, func(o *Outbox) QueueOutcome {
		return o.SetNodeReport(r)
	}))
}

// Connected reports whether node is attached and the link to it is not cut.
func (l *InprocEndpoint) Connected(node uint64) bool {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	return l.net.reachable(l, node)
}

// Detach removes the node from the network. Its queued messages and the frames in flight to it are
// lost, but the frames in flight from it still arrive. Its Receiver gets no new calls, although a
// call may still be in progress.
func (l *InprocEndpoint) Detach() {
	n := l.net
	n.mu.Lock()
	if n.endpointsByNode[l.identity.NodeID] == l {
		delete(n.endpointsByNode, l.identity.NodeID)
	}

	broken := n.disconnectQueues(func(p *inprocOutboundQueue) bool { return p.conn != nil && p.conn.to == l })
	// The iteration order does not matter: the loop only drops queued messages and counts them.
	for _, p := range n.outboundQueues {
		if p.from == l {
			n.counters.countDroppedOnDisconnect(p.outbox.MarkDisconnected())
		}
	}

	streams := n.disconnectSnapshotStreams()
	n.mu.Unlock()

	n.scheduleFlushes(broken)
	n.scheduleSnapshotStreamErrors(streams)
}

func (n *InprocNetwork) enqueueMessage(l *InprocEndpoint, to uint64, add func(*Outbox) QueueOutcome) QueueOutcome {
	n.mu.Lock()
	if n.endpointsByNode[l.identity.NodeID] != l {
		n.mu.Unlock()
		return NotConnected
	}

	p := n.outboundQueueTo(l, to)
	outcome := add(p.outbox)
	flush := !p.flushScheduled && (p.outbox.HasFrameToSend() || p.outbox.HasLostAppends())
	pause := n.faults.FlushDelay
	p.flushScheduled = p.flushScheduled || flush
	n.mu.Unlock()

	if flush {
		n.schedule(pause, func() { n.flushOutboundQueue(p) })
	}
	return outcome
}

// outboundQueueTo returns l's queue of messages for the given node. It opens the simulated
// connection if there is none and the node is reachable. n.mu must be held.
func (n *InprocNetwork) outboundQueueTo(l *InprocEndpoint, to uint64) *inprocOutboundQueue {
	at := nodePair{l.identity.NodeID, to}
	p := n.outboundQueues[at]
	if p == nil || p.from != l {
		p = &inprocOutboundQueue{nodes: at, from: l, outbox: NewOutbox(n.outboxLimits)}
		n.outboundQueues[at] = p
	}

	if p.conn == nil && n.reachable(l, to) {
		p.conn = &inprocConn{to: n.endpointsByNode[to]}
		p.outbox.MarkDialing()
		p.outbox.MarkConnected()
		n.counters.ConnectionsOpened.Add(1)
	}

	return p
}

func (n *InprocNetwork) reachable(l *InprocEndpoint, to uint64) bool {
	other := n.endpointsByNode[to]
	return n.endpointsByNode[l.identity.NodeID] == l && other != nil && other != l &&
		!n.blockedNodePairs[nodePair{l.identity.NodeID, to}] &&
		l.identity.checkRecoveryCount(to, other.identity.DisasterRecoveryCount) == nil
}

// disconnectQueues closes the connections of the matching queues. It returns the queues that have
// lost appends to report, in a deterministic order. n.mu must be held. After unlocking, the caller
// must pass the result to scheduleFlushes.
func (n *InprocNetwork) disconnectQueues(match func(*inprocOutboundQueue) bool) []*inprocOutboundQueue {
	var broken []*inprocOutboundQueue
	for _, p := range n.outboundQueues { // any order works, because the result is sorted below
		if p.conn == nil || !match(p) {
			continue
		}

		p.conn.closed = true
		n.counters.FramesLostOnDisconnect.Add(uint64(p.conn.inFlightFrameCount))
		n.counters.ConnectionsLost.Add(1)
		n.counters.countDroppedOnDisconnect(p.outbox.MarkDisconnected())
		p.conn = nil
		if !p.flushScheduled && p.outbox.HasLostAppends() {
			p.flushScheduled = true
			broken = append(broken, p)
		}
	}

	slices.SortFunc(broken, func(a, b *inprocOutboundQueue) int {
		return cmp.Or(cmp.Compare(a.nodes.from, b.nodes.from), cmp.Compare(a.nodes.to, b.nodes.to))
	})
	return broken
}

func (n *InprocNetwork) scheduleFlushes(pipes []*inprocOutboundQueue) {
	for _, p := range pipes {
		n.schedule(0, func() { n.flushOutboundQueue(p) })
	}
}

// flushOutboundQueue sends all messages queued in p as frames. It then passes the Raft groups that
// lost an append message to the sending node's Receiver.Lost.
func (n *InprocNetwork) flushOutboundQueue(p *inprocOutboundQueue) {
	n.mu.Lock()
	p.flushScheduled = false
	lost := p.outbox.TakeGroupsWithLostAppends()
	if n.endpointsByNode[p.nodes.from] != p.from {
		lost = nil // the sender was detached and must not be notified
	}

	var arrivals []frameDelivery
	for f := &p.frame; p.outbox.HasFrameToSend(); resetFrame(f) {
		p.outbox.fillFrame(f, n.outboxLimits.FrameTargetBytes)
		f.Header = p.from.identity.header()
		n.counters.countSentFrame(f)
		arrivals = n.applyFrameFaults(arrivals, p.conn, f)
	}
	n.mu.Unlock()

	for _, a := range arrivals {
		n.schedule(a.delay, func() { n.handleFrameArrival(a) })
	}

	if len(lost) > 0 {
		n.counters.LostAppendReports.Add(uint64(len(lost)))
		p.from.receiver.Lost(p.nodes.to, lost)
	}
}

// frameDelivery is the scheduled arrival of one frame. If frame is nil, the oldest frame in
// conn.inFlightFrameQueue is delivered.
type frameDelivery struct {
	from  uint64
	conn  *inprocConn
	frame mem.BufferSlice
	seq   uint64
	delay time.Duration
}

// applyFrameFaults randomly drops, duplicates or delays the frame f. It appends the resulting zero,
// one or two deliveries to the given slice and returns the slice. n.mu must be held.
func (n *InprocNetwork) applyFrameFaults(to []frameDelivery, c *inprocConn, f *raftv1.Frame) []frameDelivery {
	if n.shouldInjectFault(n.faults.LossPerMille) {
		n.counters.FramesLost.Add(1)
		return to
	}

	copies := 1
	if n.shouldInjectFault(n.faults.DuplicatePerMille) {
		n.counters.FramesDuplicated.Add(1)
		copies = 2
	}

	encoded := mustEncodeFrame(f)
	n.counters.BytesSent.Add(uint64(encoded.Len() * copies))
	c.lastSentSeq++
	for i := range copies {
		late := n.faults.LongDelayPerMille
		if i > 0 {
			encoded.Ref()
			late = max(late, n.faults.DelayedDuplicatePerMille)
		}

		a := frameDelivery{from: f.GetHeader().GetFromNode(), conn: c, seq: c.lastSentSeq, delay: n.randomDelay(late)}
		if delayMax := n.extraDelay[nodePair{a.from, c.to.identity.NodeID}]; delayMax > 0 {
			a.delay += time.Duration(n.rand(uint64(delayMax)))
		}

		if n.faults.AllowReordering {
			a.frame = encoded
		} else {
			c.inFlightFrameQueue.push(encoded)
		}

		c.inFlightFrameCount++
		to = append(to, a)
	}

	return to
}

// handleFrameArrival delivers a newly arrived frame to the Receiver, followed by any frames that
// arrive during that call. The Receiver gets one frame at a time, even if the scheduler uses many
// goroutines.
func (n *InprocNetwork) handleFrameArrival(a frameDelivery) {
	n.mu.Lock()
	defer n.mu.Unlock()

	c := a.conn
	if c.closed {
		return
	}

	if a.frame == nil {
		a.frame = c.inFlightFrameQueue.pop()
	} else if a.seq < c.highestArrivedSeq {
		n.counters.FramesReordered.Add(1)
	}

	c.highestArrivedSeq = max(c.highestArrivedSeq, a.seq)
	c.inFlightFrameCount--
	c.framesAwaitingReceiver.push(a.frame)
	if c.deliveryInProgress {
		return
	}

	c.deliveryInProgress = true
	for c.framesAwaitingReceiver.len() > 0 && !c.closed {
		b := c.framesAwaitingReceiver.pop()
		n.mu.Unlock()
		n.deliverFrameToReceiver(a.from, c, b)
		n.mu.Lock()
	}

	c.deliveryInProgress = false
}

func (n *InprocNetwork) deliverFrameToReceiver(from uint64, c *inprocConn, b mem.BufferSlice) {
	n.counters.BytesReceived.Add(uint64(b.Len()))
	f, err := c.decoder.decode(b)
	if err != nil {
		n.OnCorruptFrame(err)
		return
	}

	n.counters.countReceivedFrame(f)
	c.to.receiver.Frame(from, f)
}

func (n *InprocNetwork) shouldInjectFault(perMille uint64) bool {
	return perMille > 0 && n.rand(1000) < perMille
}

func (n *InprocNetwork) randomDelay(latePerMille uint64) time.Duration {
	spread := n.faults.DelayMax - n.faults.DelayMin
	if n.shouldInjectFault(latePerMille) {
		n.counters.FramesDelayed.Add(1)
		spread = n.faults.LongDelayMax - n.faults.DelayMin
	}
	if spread <= 0 {
		return n.faults.DelayMin
	}
	return n.faults.DelayMin + time.Duration(n.rand(uint64(spread)+1))
}
