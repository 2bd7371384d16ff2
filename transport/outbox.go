package transport

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// OutboxLimits holds the limits of an Outbox. All but ControlMessagesMax are in bytes. Zero selects
// the default.
type OutboxLimits struct {
	// EnvelopeBytesMax is the maximum size of one envelope (Raft message).
	EnvelopeBytesMax int
	// QueueBytesMax is the queue size above which appends are dropped. Other messages may use an
	// additional ExtraBytesForNonAppends.
	QueueBytesMax, ExtraBytesForNonAppends int
	// FrameTargetBytes is the target size of a frame (a batch of Raft messages). Small frames keep
	// bulk data from delaying heartbeats.
	FrameTargetBytes int
	// BulkEnvelopeBytesMin is the minimum size at which a Raft message counts as bulk data. Bulk
	// messages wait in a separate queue, so that small messages can overtake them.
	BulkEnvelopeBytesMin int
	// BytesAssumedLostOnDisconnect is how much of the most recently sent data is assumed not to
	// have arrived when the connection breaks. It is a minimum. The Raft append messages in that
	// data are reported as lost.
	BytesAssumedLostOnDisconnect int
	// ControlMessagesMax limits the number of distinct control messages (notices between nodes that
	// are not Raft messages) in the queue.
	ControlMessagesMax int
	// LargeEntries has no default.
	LargeEntries LargeEntryLimits
}

func (l OutboxLimits) withDefaults() OutboxLimits {
	return OutboxLimits{
		EnvelopeBytesMax:             cmp.Or(l.EnvelopeBytesMax, envelopeBytesMax),
		QueueBytesMax:                cmp.Or(l.QueueBytesMax, queueBytesMax),
		ExtraBytesForNonAppends:      cmp.Or(l.ExtraBytesForNonAppends, queueHeadroomBytes),
		FrameTargetBytes:             cmp.Or(l.FrameTargetBytes, frameTargetBytes),
		BulkEnvelopeBytesMin:         cmp.Or(l.BulkEnvelopeBytesMin, bulkEnvelopeBytesMin),
		BytesAssumedLostOnDisconnect: cmp.Or(l.BytesAssumedLostOnDisconnect, bytesAssumedLostOnDisconnect),
		ControlMessagesMax:           cmp.Or(l.ControlMessagesMax, queuedControlMessagesMax),
		LargeEntries:                 l.LargeEntries,
	}
}

// QueueOutcome is the outcome of adding a message to an Outbox: queued, coalesced, or a reason for
// a drop.
type QueueOutcome uint8

// The possible outcomes. NotConnected and all later values mean that the message was dropped.
const (
	Queued          QueueOutcome = iota
	Coalesced                    // the message replaced an older queued one of the same kind
	NotConnected                 // the peer is disconnected and is not being dialed
	UnknownPeer                  // the node's address is unknown
	AppendQueueFull              // an append would exceed QueueBytesMax
	QueueFull                    // the queue has no space for a message that is not an append
	EnvelopeTooBig               // the Raft message is larger than EnvelopeBytesMax
	NilMessage                   // the message is nil
	ConnectionLost               // the message was still queued when the connection ended
	queueOutcomeCount
)

var queueOutcomeNames = [queueOutcomeCount]string{
	"queued", "folded", "not_connected", "unknown_peer", "append_queue_full", "queue_full", "too_large", "malformed",
	"connection_lost",
}

func (f QueueOutcome) String() string { return queueOutcomeNames[f] }

// Dropped reports whether the message was dropped.
func (f QueueOutcome) Dropped() bool { return f >= NotConnected }

// Outbox queues the messages for one peer and batches them into frames. It has no lock, goroutine,
// clock or randomness, so its owner must serialize the calls. fillFrame fills a frame in this
// order:
//
//  1. Heartbeats and heartbeat responses. Only the newest of each is kept for each Raft group and
//     pair of replicas. The newest heartbeat with a ReadIndex context is kept separately, because a
//     heartbeat without a context must never replace it.
//  2. Control (non-Raft) messages. Only the newest of each kind is kept for each Raft group and
//     replica.
//  3. The newest node status report.
//  4. The small queue: envelopes (Raft messages) smaller than BulkEnvelopeBytesMin, in FIFO order.
//  5. The bulk queue: larger envelopes. While a Raft group has an envelope in the bulk queue, its
//     small envelopes go there too.
//  6. The queue of large entries, which also takes the later envelopes of their Raft groups. A frame
//     gets at most one part of such an entry.
//
// Heartbeats therefore overtake everything, small messages overtake the catch-up traffic of other
// Raft groups, and the envelopes of each Raft group stay in order. No queue starves: the
// heartbeats, the control messages and the small queue each add at least one item to every frame.
// The bulk queue does too, once no older small envelope is queued. That first item may exceed the
// target frame size.
//
// A new Outbox is disconnected and drops every message. Call MarkDialing before dialing,
// MarkConnected after the handshake, and MarkDisconnected when the attempt fails or the connection
// is lost.
type Outbox struct {
	limits          OutboxLimits
	state           linkState
	heartbeats      coalescingQueue[heartbeatKey, *raftv1.Envelope]
	controlMessages coalescingQueue[controlMessageKey, *raftv1.Control]
	nodeReport      *raftv1.NodeReport // nil if no report is queued
	smallEnvelopes  fifo[queuedEnvelope]
	bulkEnvelopes   fifo[queuedEnvelope]
	// bulkEnvelopesPerGroup counts the messages of each Raft group in bulkEnvelopes, the queue for
	// large messages. While a Raft group has messages in that queue, its small messages go there
	// too, which keeps them in order.
	bulkEnvelopesPerGroup map[uint64]int
	largeEntries          largeEntryQueue
	// isLargeEntryQueueStarved gives the next frame to an ordinary message of that queue.
	isLargeEntryQueueStarved bool
	// queuedBytes is the total estimated size of all queued messages, without large entries.
	queuedBytes     int
	lastEnvelopeSeq uint64 // sequence number of the last envelope queued
	lostAppends     lostAppendTracker
}

type linkState uint8

const (
	linkDown linkState = iota
	linkDialing
	linkUp
)

type queuedEnvelope struct {
	envelope *raftv1.Envelope
	size     int
	seq      uint64
	traces   []trace.Carried
}

type heartbeatKey struct {
	group, from, to                 uint64
	isResponse, hasReadIndexContext bool
}

type controlMessageKey struct {
	kind           raftv1.Control_Kind
	group, replica uint64
}

// NewOutbox returns an empty, disconnected Outbox. Zero limits select the defaults of Config.
func NewOutbox(l OutboxLimits) *Outbox {
	l = l.withDefaults()
	return &Outbox{
		limits:                l,
		lostAppends:           lostAppendTracker{bytesAssumedLostOnDisconnect: l.BytesAssumedLostOnDisconnect},
		bulkEnvelopesPerGroup: make(map[uint64]int),
	}
}

// MarkDialing records that a connection attempt has begun. From then on, the Outbox queues messages
// instead of dropping them.
func (o *Outbox) MarkDialing() {
	if o.state == linkDown {
		o.state = linkDialing
	}
}

// MarkConnected marks the peer as connected, which ends the current outage. During one outage, the
// Outbox reports each Raft group that lost append messages only once. After this call, every Raft
// group can be reported again.
func (o *Outbox) MarkConnected() {
	o.state = linkUp
	o.lostAppends.resetNotifiedRaftGroups()
}

// MarkDisconnected handles a lost connection or a failed dial by dropping all queued messages. Each
// Raft group with a queued or recently sent append message is added to the result of
// TakeGroupsWithLostAppends. MarkDisconnected returns the number of dropped Raft messages
// (including heartbeats) and of dropped control messages.
func (o *Outbox) MarkDisconnected() (envelopes, controls int) {
	o.state = linkDown
	envelopes = o.heartbeats.len() + o.smallEnvelopes.len() + o.bulkEnvelopes.len() + len(o.largeEntries.envelopes)
	controls = o.controlMessages.len()
	o.lostAppends.recordConnectionLost()

	for _, w := range o.largeEntries.envelopes {
		o.bulkEnvelopes.push(w)
	}
	o.largeEntries = largeEntryQueue{}

	for _, queue := range [...]*fifo[queuedEnvelope]{&o.smallEnvelopes, &o.bulkEnvelopes} {
		for queue.len() > 0 {
			w := queue.pop()
			if isAppend(w.envelope) {
				o.lostAppends.recordAppendLostInOutage(w.envelope.GetGroupId())
			}
			failTraceSpans(w.traces, ConnectionLost)
		}
	}

	o.heartbeats, o.controlMessages =
		coalescingQueue[heartbeatKey, *raftv1.Envelope]{}, coalescingQueue[controlMessageKey, *raftv1.Control]{}
	clear(o.bulkEnvelopesPerGroup)

	// The queued node status report is dropped too. After a lost connection, the next reports repeat
	// its contents.
	o.queuedBytes = 0
	o.nodeReport = nil
	return envelopes, controls
}

// Add queues the Raft message e. If e is queued, the Outbox owns it from then on.
func (o *Outbox) Add(e *raftv1.Envelope) QueueOutcome { return o.AddWithTraces(e, nil) }

// AddWithTraces is like Add, but also sends traces in the same frame as e. These are the trace
// contexts of the client writes in e that were sampled for tracing. They do not count toward any
// limit, so tracing does not change how e is queued.
func (o *Outbox) AddWithTraces(e *raftv1.Envelope, traces []trace.Carried) QueueOutcome {
	outcome := o.add(e, traces)
	if outcome != Queued {
		failTraceSpans(traces, outcome)
	}
	return outcome
}

func (o *Outbox) add(e *raftv1.Envelope, traces []trace.Carried) QueueOutcome {
	if e == nil {
		return NilMessage
	}
	if o.state == linkDown {
		return o.drop(e, NotConnected)
	}

	t := e.GetType()
	if t == raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT || t == raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE {
		return o.addHeartbeat(e)
	}

	size := estimateEnvelopeBytes(e)
	w := queuedEnvelope{envelope: e, size: size, traces: traces}
	if entryBytes := o.limits.LargeEntries.sizeOf(e); entryBytes > 0 {
		return o.addLargeEnvelope(w, entryBytes)
	}

	switch {
	case size > o.limits.EnvelopeBytesMax:
		return o.drop(e, EnvelopeTooBig)
	// An ENTRY_RESPONSE carries log entries that repair a corrupt replica. It is bulk data like an
	// append, so it is limited to QueueBytesMax and may not use ExtraBytesForNonAppends.
	case e.GetType() == raftv1.MessageType_MESSAGE_TYPE_ENTRY_RESPONSE && o.queuedBytes+size > o.limits.QueueBytesMax:
		return o.drop(e, QueueFull)
	case isAppend(e) && o.queuedBytes+size > o.limits.QueueBytesMax:
		return o.drop(e, AppendQueueFull)
	case o.queuedBytes+size > o.limits.QueueBytesMax+o.limits.ExtraBytesForNonAppends:
		return o.drop(e, QueueFull)
	}

	o.enqueue(w, false)
	return Queued
}

// AddControlMessage queues the control (non-Raft) message c. If c is queued, the Outbox owns it
// from then on.
func (o *Outbox) AddControlMessage(c *raftv1.Control) QueueOutcome {
	if c == nil {
		return NilMessage
	}
	if o.state == linkDown {
		return NotConnected
	}

	key := controlMessageKey{c.GetKind(), c.GetGroupId(), c.GetReplicaId()}
	if o.controlMessages.len() >= o.limits.ControlMessagesMax && !o.controlMessages.has(key) {
		return QueueFull
	}

	o.queuedBytes += estimateControlBytes(c)
	if older, replaced := o.controlMessages.put(key, c); replaced {
		o.queuedBytes -= estimateControlBytes(older)
		return Coalesced
	}
	return Queued
}

// SetNodeReport queues r, a status report of this node, in place of any report that is still
// queued. If r is queued, the Outbox owns it from then on.
func (o *Outbox) SetNodeReport(r *raftv1.NodeReport) QueueOutcome {
	switch size := proto.Size(r); {
	case r == nil:
		return NilMessage
	case o.state == linkDown:
		return NotConnected
	case size > nodeReportBytesMax:
		return EnvelopeTooBig
	case o.queuedBytes+size-proto.Size(o.nodeReport) > o.limits.QueueBytesMax+o.limits.ExtraBytesForNonAppends:
		return QueueFull
	default:
		replaced := o.nodeReport != nil
		o.queuedBytes += size - proto.Size(o.nodeReport)
		o.nodeReport = r
		if replaced {
			return Coalesced
		}
		return Queued
	}
}

// HasFrameToSend reports whether the peer is connected and messages are queued.
func (o *Outbox) HasFrameToSend() bool {
	return o.state == linkUp &&
		(o.nodeReport != nil || len(o.largeEntries.envelopes) > 0 ||
			o.heartbeats.len()+o.controlMessages.len()+o.smallEnvelopes.len()+o.bulkEnvelopes.len() > 0)
}

// fillFrame moves about maxBytes of queued messages to the empty frame f, whose header the caller
// must set. HasFrameToSend must be true.
//
// The frame can exceed maxBytes, because it always takes the first message that is ready in each of
// the Outbox's internal queues. Config.FrameBytesMax allows for that excess.
func (o *Outbox) fillFrame(f *raftv1.Frame, maxBytes int) {
	left := maxBytes
	var unused []raftv1.GroupHeartbeat
	for o.heartbeats.len() > 0 && (left > 0 || len(f.Heartbeats) == 0) {
		if len(unused) == 0 {
			unused = make([]raftv1.GroupHeartbeat, min(o.heartbeats.len(), MessagesPerBlock))
		}

		e := o.heartbeats.pop()
		setGroupHeartbeat(&unused[0], e)
		f.Heartbeats = append(f.Heartbeats, &unused[0])
		unused = unused[1:]
		left -= o.subtractQueuedBytes(estimateHeartbeatBytes(e))
	}

	for o.controlMessages.len() > 0 && (left > 0 || len(f.Controls) == 0) {
		c := o.controlMessages.pop()
		f.Controls = append(f.Controls, c)
		left -= o.subtractQueuedBytes(estimateControlBytes(c))
	}

	if o.nodeReport != nil {
		f.Report = o.nodeReport
		left -= o.subtractQueuedBytes(proto.Size(o.nodeReport))
		o.nodeReport = nil
	}

	if o.isLargeEntryQueueStarved {
		o.isLargeEntryQueueStarved = false
		o.addFromLargeEntryQueue(f, left)
		return
	}

	for first := true; o.smallEnvelopes.len() > 0 && (first || o.smallEnvelopes.front().size <= left); first = false {
		left -= o.moveEnvelopeToFrame(&o.smallEnvelopes, f)
	}

	for first := true; o.canSendBulkEnvelope() && (first || o.bulkEnvelopes.front().size <= left); first = false {
		left -= o.moveEnvelopeToFrame(&o.bulkEnvelopes, f)
	}

	o.addFromLargeEntryQueue(f, left)
}

// HasLostAppends reports whether any Raft group has lost an append message since the last call to
// TakeGroupsWithLostAppends.
func (o *Outbox) HasLostAppends() bool { return o.lostAppends.raftGroupsToNotify.len() > 0 }

// TakeGroupsWithLostAppends returns the IDs of the Raft groups that lost an append message since
// the last call, in ascending order.
func (o *Outbox) TakeGroupsWithLostAppends() []uint64 {
	return o.lostAppends.takeGroupsWithLostAppends()
}

// canSendBulkEnvelope reports whether the oldest queued large (bulk) Raft message may be sent. That
// message must not overtake an older small message, because both could belong to the same Raft
// group.
func (o *Outbox) canSendBulkEnvelope() bool {
	return o.bulkEnvelopes.len() > 0 &&
		(o.smallEnvelopes.len() == 0 || o.bulkEnvelopes.front().seq < o.smallEnvelopes.front().seq)
}

func (o *Outbox) moveEnvelopeToFrame(queue *fifo[queuedEnvelope], f *raftv1.Frame) (size int) {
	w := queue.pop()
	f.Envelopes = append(f.Envelopes, w.envelope)
	if queue == &o.bulkEnvelopes {
		o.decrementBulkEnvelopeCount(w.envelope.GetGroupId())
	}
	return o.recordSent(w, f)
}

func (o *Outbox) recordSent(w queuedEnvelope, f *raftv1.Frame) (size int) {
	group := w.envelope.GetGroupId()
	if w.traces != nil {
		attachTraces(f, group, w.traces)
	}
	if isAppend(w.envelope) {
		o.lostAppends.recordSentAppend(group, w.size)
	}
	return o.subtractQueuedBytes(w.size)
}

func (o *Outbox) enqueue(w queuedEnvelope, hasLargeEntry bool) {
	o.queuedBytes += w.size
	o.lastEnvelopeSeq++
	w.seq = o.lastEnvelopeSeq
	group := w.envelope.GetGroupId()
	if hasLargeEntry || len(o.largeEntries.envelopes) > 0 && o.largeEntries.perGroup[group] > 0 {
		o.largeEntries.push(w)
		return
	}

	if w.size < o.limits.BulkEnvelopeBytesMin &&
		(len(o.bulkEnvelopesPerGroup) == 0 || o.bulkEnvelopesPerGroup[group] == 0) {
		o.smallEnvelopes.push(w)
		return
	}

	o.bulkEnvelopesPerGroup[group]++
	o.bulkEnvelopes.push(w)
}

func (o *Outbox) decrementBulkEnvelopeCount(group uint64) {
	o.bulkEnvelopesPerGroup[group]--
	if o.bulkEnvelopesPerGroup[group] == 0 {
		delete(o.bulkEnvelopesPerGroup, group)
	}
}

func (o *Outbox) subtractQueuedBytes(size int) int {
	o.queuedBytes -= size
	return size
}

// addHeartbeat queues a heartbeat or heartbeat response, replacing an older one between the same
// replicas. A heartbeat that carries a Raft ReadIndex context is replaced only by another heartbeat
// that carries one. Dropping the context would stall that read until it is retried.
func (o *Outbox) addHeartbeat(e *raftv1.Envelope) QueueOutcome {
	key := heartbeatKey{e.GroupId, e.FromReplica, e.ToReplica, isHeartbeatResponse(e), len(e.Context) > 0}
	size := estimateHeartbeatBytes(e)
	if o.queuedBytes+size > o.limits.QueueBytesMax+o.limits.ExtraBytesForNonAppends && !o.heartbeats.has(key) {
		return QueueFull
	}

	old, replaced := o.heartbeats.put(key, e)
	o.queuedBytes += size
	if !replaced {
		return Queued
	}

	o.queuedBytes -= estimateHeartbeatBytes(old)
	return Coalesced
}

func (o *Outbox) drop(e *raftv1.Envelope, why QueueOutcome) QueueOutcome {
	switch {
	case !isAppend(e):
	case o.state == linkUp:
		o.lostAppends.recordDroppedAppend(e.GetGroupId())
	default:
		o.lostAppends.recordAppendLostInOutage(e.GetGroupId())
	}
	return why
}

func setGroupHeartbeat(h *raftv1.GroupHeartbeat, e *raftv1.Envelope) {
	*h = raftv1.GroupHeartbeat{
		GroupId: e.GetGroupId(), FromReplica: e.GetFromReplica(), ToReplica: e.GetToReplica(),
		Term: e.GetTerm(), Commit: e.GetCommit(), Context: e.GetContext(),
		Response: isHeartbeatResponse(e),
	}
}

func isHeartbeatResponse(e *raftv1.Envelope) bool {
	return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE
}

func isAppend(e *raftv1.Envelope) bool { return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND }
