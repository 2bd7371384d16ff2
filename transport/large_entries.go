package transport

import (
	"fmt"
	"sync/atomic"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// LargeEntryLimits selects the entries that are sent in parts, between the other messages.
type LargeEntryLimits struct {
	// An entry is large if it is alone in its message, and has more than OrdinaryBytesMax, up to
	// BytesMax. Every node that can be sent such an entry must know parts.
	OrdinaryBytesMax, BytesMax int
	// BufferBytesMax limits the large entries in the queue for one peer, and those that are being
	// received from all peers. One entry always fits. Further ones are dropped, and Raft repeats them.
	BufferBytesMax int
}

// sizeOf returns the size of the large entry in e, or 0 if e has none.
func (l *LargeEntryLimits) sizeOf(e *raftv1.Envelope) int {
	if entries := e.GetEntries(); len(entries) == 1 {
		if n := len(entries[0].GetData()); n > l.OrdinaryBytesMax && n <= l.BytesMax {
			return n
		}
	}
	return 0
}

func (l *LargeEntryLimits) fits(usedBytes, entryBytes int) bool {
	return usedBytes == 0 || usedBytes+entryBytes <= l.BufferBytesMax
}

// largeEntryQueue holds the messages with a large entry, and the later messages of their Raft groups.
type largeEntryQueue struct {
	envelopes  []queuedEnvelope
	perGroup   map[uint64]int
	entryBytes int // of all large entries
	sentBytes  int // of the first entry
}

// addLargeEnvelope queues a message with a large entry.
func (o *Outbox) addLargeEnvelope(w queuedEnvelope, entryBytes int) QueueOutcome {
	q, e := &o.largeEntries, w.envelope

	// A leader repeats its probe with every heartbeat.
	for _, queued := range q.envelopes {
		if old := queued.envelope; isAppend(e) && isAppend(old) && replicaPairOf(old) == replicaPairOf(e) &&
			old.GetTerm() == e.GetTerm() && old.GetIndex() == e.GetIndex() && len(old.GetEntries()) > 0 {
			return Coalesced
		}
	}

	switch {
	case o.limits.LargeEntries.fits(q.entryBytes, entryBytes):
	case isAppend(e):
		return o.drop(e, AppendQueueFull)
	default:
		return QueueFull
	}

	q.entryBytes += entryBytes
	w.size -= entryBytes
	o.enqueue(w, true)
	return Queued
}

func (q *largeEntryQueue) push(w queuedEnvelope) {
	if q.perGroup == nil {
		q.perGroup = map[uint64]int{}
	}
	q.perGroup[w.envelope.GetGroupId()]++
	q.envelopes = append(q.envelopes, w)
}

func (q *largeEntryQueue) pop() queuedEnvelope {
	w := q.envelopes[0]
	q.envelopes[0] = queuedEnvelope{}
	q.envelopes = q.envelopes[1:]

	group := w.envelope.GetGroupId()
	if q.perGroup[group]--; q.perGroup[group] == 0 {
		delete(q.perGroup, group)
	}
	return w
}

// isLargeEntryQueueReady reports whether the first message of that queue may be sent. It must not
// overtake an older one, which could belong to the same Raft group.
func (o *Outbox) isLargeEntryQueueReady() bool {
	if len(o.largeEntries.envelopes) == 0 {
		return false
	}

	seq := o.largeEntries.envelopes[0].seq
	return (o.smallEnvelopes.len() == 0 || seq < o.smallEnvelopes.front().seq) &&
		(o.bulkEnvelopes.len() == 0 || seq < o.bulkEnvelopes.front().seq)
}

// addFromLargeEntryQueue adds the ordinary messages that fit, and then at most one part. An empty frame
// takes a message of any size. A part that does not fit is added anyway, unless the frame has already
// used all the room that Config.FrameBytesMax allows.
func (o *Outbox) addFromLargeEntryQueue(f *raftv1.Frame, bytesLeft int) {
	q := &o.largeEntries
	for o.isLargeEntryQueueReady() {
		first := q.envelopes[0]
		if o.limits.LargeEntries.sizeOf(first.envelope) > 0 {
			if o.limits.FrameTargetBytes-bytesLeft+entryPartBytes <= o.limits.EnvelopeBytesMax {
				o.addEntryPart(f)
			}
			return
		}

		if first.size > bytesLeft && len(f.Envelopes) > 0 {
			o.isLargeEntryQueueStarved = true
			return
		}

		f.Envelopes = append(f.Envelopes, first.envelope)
		bytesLeft -= o.recordSent(q.pop(), f)
	}
}

func (o *Outbox) addEntryPart(f *raftv1.Frame) {
	q := &o.largeEntries
	e := q.envelopes[0].envelope
	entry := e.GetEntries()[0]
	data := entry.GetData()

	end := min(len(data), q.sentBytes+entryPartBytes)
	f.EntryPart = &raftv1.EntryPart{
		EntryBytes: uint64(len(data)), Offset: uint64(q.sentBytes), Data: data[q.sentBytes:end],
	}
	if q.sentBytes = end; end < len(data) {
		return
	}

	// The entry itself is shared with the log and with the messages to other peers.
	f.EntryPart.Envelope = &raftv1.Envelope{
		GroupId: e.GetGroupId(), FromReplica: e.GetFromReplica(), ToReplica: e.GetToReplica(), Type: e.GetType(),
		Term: e.GetTerm(), LogTerm: e.GetLogTerm(), Index: e.GetIndex(), Commit: e.GetCommit(),
		Entries: []*raftv1.LogEntry{{Term: entry.GetTerm(), Index: entry.GetIndex(), Type: entry.GetType()}},
	}
	q.entryBytes -= len(data)
	q.sentBytes = 0
	o.recordSent(q.pop(), f)
}

// entryAssembler joins the parts that arrive on one stream.
type entryAssembler struct {
	limits *LargeEntryLimits
	// usedBytes is shared by the streams of all peers.
	usedBytes *atomic.Int64
	data      []byte // has the capacity of the whole entry; nil while an entry is dropped
}

// add takes the part out of f. After the last one, it adds the whole message to f.
func (a *entryAssembler) add(f *raftv1.Frame, mayStart bool) error {
	part := f.GetEntryPart()
	f.EntryPart = nil
	size, offset := part.GetEntryBytes(), part.GetOffset()
	if size > uint64(a.limits.BytesMax) || offset >= size || uint64(len(part.GetData())) > size-offset {
		return fmt.Errorf("%w: a part lies outside its entry, or the entry is too large", ErrMalformedPeerMessage)
	}

	if offset == 0 {
		a.reset()
		if mayStart {
			a.start(int(size))
		}
	}
	if a.data == nil {
		return nil
	}

	isLast := offset+uint64(len(part.GetData())) == size
	if offset != uint64(len(a.data)) || size != uint64(cap(a.data)) ||
		isLast && len(part.GetEnvelope().GetEntries()) != 1 {
		return fmt.Errorf("%w: the parts of an entry do not match", ErrMalformedPeerMessage)
	}

	if a.data = append(a.data, part.GetData()...); isLast {
		part.Envelope.Entries[0].Data = a.data
		f.Envelopes = append(f.Envelopes, part.GetEnvelope())
		a.reset()
	}
	return nil
}

func (a *entryAssembler) start(size int) {
	if used := int(a.usedBytes.Add(int64(size))) - size; !a.limits.fits(used, size) {
		a.usedBytes.Add(-int64(size))
		return
	}
	a.data = make([]byte, 0, size)
}

func (a *entryAssembler) reset() {
	a.usedBytes.Add(-int64(cap(a.data)))
	a.data = nil
}
