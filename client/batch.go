package client

import (
	"context"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// Record is a key, a value, headers and a timestamp. A nil key or value is distinct from an empty
// one. Offset is set only on records that were read from a partition.
type Record = recordbatch.Record

// Header is a key-value pair attached to a record.
type Header = recordbatch.Header

// Receipt acknowledges that a batch has been fsynced on a majority of the partition's replicas.
type Receipt struct {
	// Partition is the partition that stored the batch.
	Partition uint32
	// Offset is the offset of the batch's first record. Nodes of earlier releases return -1 for a
	// duplicate batch whose offset they no longer have.
	Offset int64
	// Count is the number of records in the batch.
	Count uint32
	// Term is the term of the Raft entry that contains the batch.
	Term uint64
	// Index is the index of the Raft entry that contains the batch.
	Index uint64
	// Fsynced is the number of replicas known to have fsynced the batch when the node responded.
	Fsynced uint32
	// Duplicate reports whether an earlier attempt had already stored the batch.
	Duplicate bool
}

func receiptOf(r *multiraftv1.Receipt) Receipt {
	return Receipt{Partition: r.GetPartition(), Offset: r.GetFirstOffset(), Count: r.GetCount(), Term: r.GetTerm(),
		Index: r.GetIndex(), Fsynced: r.GetFsyncedReplicas(), Duplicate: r.GetDuplicate()}
}

// Ack is the final result of one batch, as passed to ProducerConfig.OnAck.
type Ack struct {
	Partition uint32
	Records   int       // number of records in the batch
	Queued    time.Time // when Append accepted the batch's first record
	Receipt   Receipt   // valid only if Err is nil
	Err       error     // nil if the batch was stored
	TraceID   string    // hexadecimal trace ID; empty if the batch was not sampled
}

// Ticket is a handle for waiting on the result of one appended record.
type Ticket struct {
	batch *batch
	index int
}

// Wait blocks until the record has been acknowledged and returns its offset. If ctx ends first,
// Wait returns [OutcomeUnknown] and the Producer keeps trying to store the record. The offset is -1
// if the node did not report it; see Receipt.Offset.
func (t Ticket) Wait(ctx context.Context) (int64, error) {
	if t.batch == nil {
		return -1, ErrClosed // the zero Ticket belongs to no producer
	}
	select {
	case <-t.batch.done:
	case <-ctx.Done():
		return -1, unknownOutcome(ctx.Err())
	}
	ack := &t.batch.ack
	if ack.Err != nil || ack.Receipt.Offset < 0 {
		return -1, ack.Err
	}
	return ack.Receipt.Offset + int64(t.index), nil
}

// batch is a run of records of one partition on its way. They are encoded as they come. When it is first sent it is frozen: it gets
// its producer and sequence, and every retry sends the same bytes.
//
// Invariant: encoded bytes that may have been stored are never changed (lane.reset checks maybeStored).
type batch struct {
	lane  *lane
	built recordbatch.Builder // its records, until it is frozen or raw is there
	bytes int                 // what it counts against the buffer

	whole       bool   // AppendBatch brought it, or a packer: it stays compressed, or not, as it is
	raw         []byte // encoded, and not frozen yet, or not any more
	packing     bool   // a packer has it, or will have: it can't be frozen yet
	sampled     bool   // context is
	context     string // the trace to which its records say that they belong, the first sampled one
	traceparent string // that, if it is compressed: nodes don't look for it there
	encoded     []byte
	via         courier // in flight on it; nil = waiting or settled
	request     uint64  // of that attempt
	sentAt      time.Time
	firstSent   time.Time // under its producer id
	maybeStored bool      // some attempt may have been stored
	settled     bool      // ack is final
	followed    bool      // sent while an older one was open: a gap may come of that one

	span   *trace.Span // nil = not sampled
	traced bool        // it has been decided

	ack  Ack
	done chan struct{} // closed when ack has been delivered
}

func newBatch(l *lane, now time.Time) *batch {
	return &batch{lane: l, bytes: recordbatch.HeaderBytes, ack: Ack{Partition: l.partition, Queued: now}, done: make(chan struct{})}
}

// add encodes r, so that the caller can use its buffers again, and returns its index.
func (b *batch) add(r *Record, bytes int) int {
	if len(r.Headers) > 0 {
		b.note(r.Headers)
	}
	b.built.Add(r)
	b.bytes += bytes
	b.ack.Records++
	return b.ack.Records - 1
}

// note looks for a trace context in a record's headers.
func (b *batch) note(headers []Header) {
	for _, h := range headers {
		if h.Key != traceparentKey || b.sampled {
			continue
		}
		if _, d := trace.Parse(string(h.Value)); d == trace.Sampled || d == trace.Dropped {
			b.context, b.sampled = string(h.Value), d == trace.Sampled
		}
	}
}

// freeze makes the batch one of p's.
func (b *batch) freeze(p recordbatch.Producer) (err error) {
	if b.raw != nil {
		recordbatch.SetProducer(b.raw, p)
		b.encoded, b.raw = b.raw, nil
		return nil
	}
	b.encoded, err = b.built.Batch(p)
	b.built = recordbatch.Builder{}
	return err
}

// thaw undoes freeze: a batch that was never stored may get another producer id and sequence. A stream that was lost may still be
// sending the old bytes.
func (b *batch) thaw() { b.raw, b.encoded = slices.Clone(b.encoded), nil }

// firstSentAgo is what a node is told of a batch that it may have stored before: how long ago it was first sent, in
// milliseconds; nil for others. The clock that says longer counts: one stands still while the machine sleeps, the other may be
// set.
func (b *batch) firstSentAgo(now time.Time) *uint64 {
	if !b.maybeStored {
		return nil
	}
	ago := max(now.Sub(b.firstSent), now.Round(0).Sub(b.firstSent.Round(0)))
	millis := uint64(max(0, ago).Milliseconds())
	return &millis
}

func (b *batch) settle(r Receipt, err error) {
	b.ack.Receipt, b.ack.Err, b.settled = r, err, true
	b.built, b.raw, b.encoded = recordbatch.Builder{}, nil, nil
	if b.span != nil {
		endAppend(b.span, r, err)
	}
}

// waiting says that the batch can be sent.
func (b *batch) waiting() bool { return b.via == nil && !b.settled }
