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

// batch holds consecutive records for one partition until their result is delivered. Records are
// encoded as they are added. When the batch is first sent it is sealed: it gets a producer ID and a
// sequence number, and every retry sends the same bytes.
//
// Invariant: bytes that may have been stored never change (partitionQueue.unsealBatches checks
// maybeStored).
type batch struct {
	queue   *partitionQueue
	builder recordbatch.Builder // holds the records until raw or encoded is set
	bytes   int                 // size that counts against the Producer's buffer

	preEncoded  bool   // came from AppendBatch or the compressor; do not compress
	raw         []byte // the encoded batch while it is not sealed
	compressing bool   // waiting for the compressor; cannot be sealed yet
	sampled     bool   // whether recordTrace is sampled
	// Traceparent header of the first sampled record, or else of the last valid one.
	recordTrace    string
	traceparent    string // recordTrace of a compressed batch, whose headers nodes do not read
	encoded        []byte
	sender         appendSender // carries the batch; nil unless the batch is in flight
	requestID      uint64       // request ID of the current attempt
	sentAt         time.Time
	firstSent      time.Time // time of the first attempt with the current producer ID
	maybeStored    bool      // whether any attempt may have been stored
	completed      bool      // whether ack is final
	hadPredecessor bool      // sent while an older batch was pending, which may cause a SequenceGap

	span   *trace.Span // nil if the batch is not sampled
	traced bool        // whether the sampling decision has been made

	ack  Ack
	done chan struct{} // closed when ack has been delivered
}

func newBatch(q *partitionQueue, now time.Time) *batch {
	return &batch{queue: q, bytes: recordbatch.HeaderBytes, ack: Ack{Partition: q.partition, Queued: now}, done: make(chan struct{})}
}

// add encodes r, so that the caller can reuse its buffers, and returns its index in the batch.
func (b *batch) add(r *Record, bytes int) int {
	if len(r.Headers) > 0 {
		b.noteTraceparent(r.Headers)
	}
	b.builder.Add(r)
	b.bytes += bytes
	b.ack.Records++
	return b.ack.Records - 1
}

// noteTraceparent saves the trace context in a record's headers, unless b already has a sampled
// one.
func (b *batch) noteTraceparent(headers []Header) {
	for _, h := range headers {
		if h.Key != traceparentKey || b.sampled {
			continue
		}
		if _, d := trace.Parse(string(h.Value)); d == trace.Sampled || d == trace.Dropped {
			b.recordTrace, b.sampled = string(h.Value), d == trace.Sampled
		}
	}
}

// seal finishes encoding b with the producer ID, epoch and sequence number in p.
func (b *batch) seal(p recordbatch.Producer) (err error) {
	if b.raw != nil {
		recordbatch.SetProducer(b.raw, p)
		b.encoded, b.raw = b.raw, nil
		return nil
	}
	b.encoded, err = b.builder.Batch(p)
	b.builder = recordbatch.Builder{}
	return err
}

// unseal undoes seal, so that a batch that was never stored can get another producer ID and
// sequence number. It copies the bytes, because a failed stream may still be sending them.
func (b *batch) unseal() { b.raw, b.encoded = slices.Clone(b.encoded), nil }

// firstSentAgo returns the milliseconds since b was first sent, or nil if b cannot have been
// stored. The node needs this age to decide whether it could still detect a duplicate. The result
// is the larger of the monotonic and the wall-clock age, because the monotonic clock stops while
// the machine sleeps and the wall clock can be set back.
func (b *batch) firstSentAgo(now time.Time) *uint64 {
	if !b.maybeStored {
		return nil
	}
	ago := max(now.Sub(b.firstSent), now.Round(0).Sub(b.firstSent.Round(0)))
	millis := uint64(max(0, ago).Milliseconds())
	return &millis
}

func (b *batch) complete(r Receipt, err error) {
	b.ack.Receipt, b.ack.Err, b.completed = r, err, true
	b.builder, b.raw, b.encoded = recordbatch.Builder{}, nil, nil
	if b.span != nil {
		endAppendSpan(b.span, r, err)
	}
}

// waiting reports whether b is neither in flight nor completed.
func (b *batch) waiting() bool { return b.sender == nil && !b.completed }
