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
	// Offset is the offset of the batch's first record.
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

func receiptFromProto(r *multiraftv1.Receipt) Receipt {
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
	batch       *batch
	recordIndex int
}

// Wait blocks until the record has been acknowledged and returns its offset. If ctx ends first,
// Wait returns [OutcomeUnknown] and the Producer keeps trying to store the record. The offset is -1
// if the node did not report it; see Receipt.Offset.
func (t Ticket) Wait(ctx context.Context) (int64, error) {
	if t.batch == nil {
		return -1, ErrClosed // the zero Ticket belongs to no producer
	}

	select {
	case <-t.batch.ackDelivered:
	case <-ctx.Done():
		return -1, unknownOutcomeError(ctx.Err())
	}

	ack := &t.batch.ack
	if ack.Err != nil || ack.Receipt.Offset < 0 {
		return -1, ack.Err
	}
	return ack.Receipt.Offset + int64(t.recordIndex), nil
}

// batch holds consecutive records for one partition until their result is delivered. Records are
// encoded as they are added. Before its first send, a batch gets a producer ID and a sequence
// number. Every retry then sends the same bytes.
//
// Invariant: once a node may have stored a batch, its bytes never change.
// partitionQueue.clearSequenceNumbers checks this before it renumbers a batch.
type batch struct {
	queue               *partitionQueue
	builder             recordbatch.Builder // holds the records until the batch is encoded
	reservedBufferBytes int                 // size that counts against the Producer's buffer
	appendTimeMillis    int64               // the argument of AppendBatchWithTime, or 0

	// isAlreadyEncoded is true if AppendBatch or the compressor has supplied the batch's encoded
	// bytes. The builder field is then unused.
	isAlreadyEncoded       bool
	encodedWithoutSequence []byte // the encoded batch, until it gets a sequence number
	awaitsCompression      bool   // whether the batch must wait for compression before it is sent
	traceparentSampled     bool   // whether traceparentFromRecords belongs to a sampled trace
	// traceparentFromRecords is the W3C traceparent header of the batch's first record that belongs
	// to a sampled trace. If there is no such record, it is the last valid traceparent header in
	// the batch.
	traceparentFromRecords string
	// requestTraceparent is the trace context that is sent in the append request of a compressed
	// batch. It is needed because nodes do not decompress a batch to read the traceparent headers
	// of its records.
	requestTraceparent  string
	encodedWithSequence []byte
	inFlightSender      appendSender // the sender that is sending the batch; nil if not in flight
	requestID           uint64       // request ID of the current attempt
	lastSentAt          time.Time
	firstSentAt         time.Time // time of the first attempt with the current producer ID
	mayHaveBeenStored   bool      // whether any attempt may have been stored
	completed           bool      // whether ack holds the batch's final result
	// mayOvertakeOlderBatch reports whether the batch was sent while an older batch was
	// unacknowledged. The leader may then receive the two out of order and reject this batch with
	// SequenceGap. In that case the Producer retries the batch.
	mayOvertakeOlderBatch bool

	span                 *trace.Span // nil if the batch is not sampled
	traceSamplingDecided bool        // whether the Producer has decided whether to trace this batch

	ack          Ack
	ackDelivered chan struct{} // closed once the application has been given ack
}

func newBatch(q *partitionQueue, now time.Time) *batch {
	return &batch{
		queue:               q,
		reservedBufferBytes: recordbatch.HeaderBytes,
		ack:                 Ack{Partition: q.partition, Queued: now},
		ackDelivered:        make(chan struct{}),
	}
}

// addRecord encodes r into the batch and returns the record's index in the batch. The caller can
// then reuse the buffers of r.
func (b *batch) addRecord(r *Record, bytes int) int {
	if len(r.Headers) > 0 {
		b.saveTraceparent(r.Headers)
	}
	b.builder.Add(r)
	b.reservedBufferBytes += bytes
	b.ack.Records++
	return b.ack.Records - 1
}

// saveTraceparent copies a record's W3C traceparent header to b. It does nothing if b already has
// the traceparent of a sampled trace.
func (b *batch) saveTraceparent(headers []Header) {
	for _, h := range headers {
		if h.Key != traceparentKey || b.traceparentSampled {
			continue
		}
		if _, d := trace.Parse(string(h.Value)); d == trace.Sampled || d == trace.Dropped {
			b.traceparentFromRecords = string(h.Value)
			b.traceparentSampled = d == trace.Sampled
		}
	}
}

// assignSequenceNumber finishes encoding b with the producer ID, epoch and sequence number in p.
func (b *batch) assignSequenceNumber(p recordbatch.Producer) (err error) {
	if b.encodedWithoutSequence != nil {
		recordbatch.SetProducer(b.encodedWithoutSequence, p)
		b.encodedWithSequence = b.encodedWithoutSequence
		b.encodedWithoutSequence = nil
		return nil
	}

	b.encodedWithSequence, err = b.builder.Batch(p)
	b.builder = recordbatch.Builder{}
	return err
}

// clearSequenceNumber removes the producer ID and sequence number from b, so that b can get new
// ones. Call it only if no node has stored b. It copies the encoded bytes, because a failed stream
// may still be reading the old slice.
func (b *batch) clearSequenceNumber() {
	b.encodedWithoutSequence = slices.Clone(b.encodedWithSequence)
	b.encodedWithSequence = nil
}

// millisSinceFirstSend returns how long ago b was first sent, or nil if no attempt can have stored
// b. The node uses this age to decide whether it would still recognize b as a duplicate.
//
// The age is measured with both the monotonic clock and the wall clock, and the larger value is
// returned. Either clock alone could give too low an age: the monotonic clock stops while the
// machine sleeps, and the wall clock can be set back.
func (b *batch) millisSinceFirstSend(now time.Time) *uint64 {
	if !b.mayHaveBeenStored {
		return nil
	}
	ago := max(now.Sub(b.firstSentAt), now.Round(0).Sub(b.firstSentAt.Round(0)))
	millis := uint64(max(0, ago).Milliseconds())
	return &millis
}

func (b *batch) complete(r Receipt, err error) {
	b.ack.Receipt = r
	b.ack.Err = err
	b.completed = true
	b.builder = recordbatch.Builder{}
	b.encodedWithoutSequence = nil
	b.encodedWithSequence = nil
	if b.span != nil {
		endAppendSpan(b.span, r, err)
	}
}

// isWaitingToBeSent reports whether b is neither in flight nor completed.
func (b *batch) isWaitingToBeSent() bool { return b.inFlightSender == nil && !b.completed }
