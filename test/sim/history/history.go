package history

import (
	"fmt"
	"math"
)

// History holds the requests and responses of one partition's clients. The zero value is ready to
// use. It is not safe for concurrent use: record from the simulator's goroutine, in the order in
// which events happen.
//
// A recording mistake does not stop the simulator. The checkers return the first one as
// ErrInvalidRecording.
type History struct {
	ops             []Op
	allRecordValues []uint64 // the records of all appends and reads, concatenated
	lastEventTime   EventTime

	// finalLog holds the record values that the partition has at the end of the run, starting at
	// offset logStart.
	finalLog    []uint64
	logStart    int64
	hasFinalLog bool

	recordingErr error
}

// OpRef identifies an operation of a History, and links its response to its call.
type OpRef int

// RecordAppend records that a client has sent an append request. It copies the values slice. The
// operation's outcome stays Unknown until a response is recorded.
func (h *History) RecordAppend(at int64, client int, p Producer, values []uint64) OpRef {
	if len(values) == 0 || p.ID < 0 || p.Sequence < 0 {
		h.setRecordingError("append of %d values by producer %+v", len(values), p)
	}
	r := h.recordCall(at, Op{Kind: Append, Client: client, Producer: p, Offset: -1})
	h.storeRecordValues(r, values)
	return r
}

// RecordOffsetsRequest records a request for the linearizable log start and high watermark. The
// checkers ignore the request if it gets no response.
func (h *History) RecordOffsetsRequest(at int64, client int) OpRef {
	return h.recordCall(at, Op{Kind: GetOffsets, Client: client})
}

// RecordRead records the call of a read from offset, served by any replica.
func (h *History) RecordRead(at int64, client int, offset int64) OpRef {
	return h.recordCall(at, Op{Kind: Read, Client: client, Offset: offset})
}

// RecordReadToEnd records the start of a read from offset up to the log's current end. Unlike a
// plain read, this read must be linearizable: it must include all records acknowledged before it
// began.
func (h *History) RecordReadToEnd(at int64, client int, offset int64) OpRef {
	return h.recordCall(at, Op{Kind: ReadToEnd, Client: client, Offset: offset})
}

// RecordAck records that the append was acknowledged with its first record at offset.
func (h *History) RecordAck(r OpRef, at, offset int64) {
	op := h.recordResponse(r, at, Done, 1<<Append)
	op.Offset = offset
}

// RecordFailure records that the append attempt r definitely did not store its batch. An earlier
// attempt may have stored it.
func (h *History) RecordFailure(r OpRef, at int64) { h.recordResponse(r, at, Failed, 1<<Append) }

// RecordDuplicate records that append r was answered as a duplicate, without an offset. That
// response means that an earlier attempt stored the batch.
func (h *History) RecordDuplicate(r OpRef, at int64) { h.recordResponse(r, at, Duplicate, 1<<Append) }

// RecordOffsetsResponse records that operation r has returned a log start offset and a high
// watermark. r is normally a GetOffsets operation. A ReadToEnd operation that fails with
// OUT_OF_RANGE returns the same two offsets, so it is also accepted and becomes a GetOffsets
// operation.
func (h *History) RecordOffsetsResponse(r OpRef, at, logStart, highWatermark int64) {
	op := h.recordResponse(r, at, Done, 1<<GetOffsets|1<<ReadToEnd)
	op.Kind = GetOffsets
	op.LogStart = logStart
	op.HighWatermark = highWatermark
}

// RecordReadResponse records the response to a Read or ReadToEnd. It copies values.
func (h *History) RecordReadResponse(r OpRef, at int64, values []uint64) {
	h.recordResponse(r, at, Done, 1<<Read|1<<ReadToEnd)
	h.storeRecordValues(r, values)
}

// SetFinalLog sets the partition's contents at the end of the run: values[i] is the record at
// offset logStart+i. It keeps the values slice without copying it. The caller must check that the
// replicas agree on this log.
func (h *History) SetFinalLog(logStart int64, values []uint64) {
	if logStart < 0 {
		h.setRecordingError("the final log starts at %d", logStart)
		logStart = 0
	}
	h.finalLog = values
	h.logStart = logStart
	h.hasFinalLog = true
}

// Len returns the number of recorded operations. OpRefs count from 0.
func (h *History) Len() int { return len(h.ops) }

// Op returns a copy of an operation.
func (h *History) Op(r OpRef) Op { return h.ops[r] }

// ValuesOfOp returns the records that an append sent or a read returned. The caller must not
// modify them.
func (h *History) ValuesOfOp(r OpRef) []uint64 {
	return h.allRecordValues[h.ops[r].valuesStart:h.ops[r].valuesEnd:h.ops[r].valuesEnd]
}

// Describe returns a readable description of an operation and its response.
func (h *History) Describe(r OpRef) string { return h.ops[r].describe(h.ValuesOfOp(r)) }

func (h *History) recordCall(at int64, op Op) OpRef {
	op.CallTime = h.nextEventTime(at)
	op.ReturnTime = NoResponseTime
	if op.Offset < 0 && op.Kind != Append {
		h.setRecordingError("operation %d reads from offset %d", len(h.ops), op.Offset)
	}
	h.ops = append(h.ops, op)
	return OpRef(len(h.ops) - 1)
}

func (h *History) storeRecordValues(r OpRef, values []uint64) {
	h.ops[r].valuesStart = len(h.allRecordValues)
	h.allRecordValues = append(h.allRecordValues, values...)
	h.ops[r].valuesEnd = len(h.allRecordValues)
}

// recordResponse completes operation r and returns it. kinds is a bit set of the operation kinds
// that may get this response.
func (h *History) recordResponse(r OpRef, at int64, outcome Outcome, kinds uint) *Op {
	op := &h.ops[r]
	if kinds>>op.Kind&1 == 0 || op.ReturnTime != NoResponseTime {
		h.setRecordingError("operation %d has no use for outcome %d: %s", r, outcome, h.Describe(r))
	}
	op.Outcome, op.ReturnTime = outcome, h.nextEventTime(at)
	return op
}

func (h *History) nextEventTime(at int64) EventTime {
	if at < h.lastEventTime.Time || at == math.MaxInt64 {
		h.setRecordingError("an event at %dns comes after %v", at, h.lastEventTime)
	}
	h.lastEventTime = EventTime{Time: at, Seq: h.lastEventTime.Seq + 1}
	return h.lastEventTime
}

func (h *History) setRecordingError(format string, args ...any) {
	if h.recordingErr == nil {
		h.recordingErr = fmt.Errorf("%w: %s", ErrInvalidRecording, fmt.Sprintf(format, args...))
	}
}

// callsAndResponses returns all calls and responses in order, starting at index 1. The call of
// operation r is represented as r, and its response as ^r, which is negative.
func (h *History) callsAndResponses() []OpRef {
	events := make([]OpRef, h.lastEventTime.Seq+1)
	for i := range h.ops {
		events[h.ops[i].CallTime.Seq] = OpRef(i)
		if h.ops[i].ReturnTime != NoResponseTime {
			events[h.ops[i].ReturnTime.Seq] = ^OpRef(i)
		}
	}
	return events
}
