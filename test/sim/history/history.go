package history

import (
	"fmt"
	"math"
)

// History holds the requests and responses of one partition's clients. The zero value is ready to
// use. It is not safe for concurrent use: record from the simulator's goroutine, in the order in
// which events happen.
//
// A recording mistake does not stop the simulator. The checkers return the first one as ErrMisuse.
type History struct {
	ops        []Op
	values     []uint64 // the records of all appends and reads, concatenated
	lastMoment Moment

	log      []uint64 // the final log, starting at logStart
	logStart int64
	hasLog   bool

	misuseErr error
}

// Ref identifies an operation of a History, and links its response to its call.
type Ref int

// Append records the call of an append. It copies values. Without a response, the outcome stays
// Unknown.
func (h *History) Append(at int64, client int, p Producer, values []uint64) Ref {
	if len(values) == 0 || p.ID < 0 || p.Sequence < 0 {
		h.setMisuse("append of %d values by producer %+v", len(values), p)
	}
	r := h.recordCall(at, Op{Kind: Append, Client: client, Producer: p, Offset: -1})
	h.attachValues(r, values)
	return r
}

// End records a request for the linearizable log start and high watermark. The checkers ignore the
// request if it gets no response.
func (h *History) End(at int64, client int) Ref {
	return h.recordCall(at, Op{Kind: End, Client: client})
}

// Read records the call of a read from offset, served by any replica.
func (h *History) Read(at int64, client int, offset int64) Ref {
	return h.recordCall(at, Op{Kind: Read, Client: client, Offset: offset})
}

// ReadToEnd records the call of a read from offset to the linearizable end.
func (h *History) ReadToEnd(at int64, client int, offset int64) Ref {
	return h.recordCall(at, Op{Kind: ReadToEnd, Client: client, Offset: offset})
}

// Acked records that the append was acknowledged with its first record at offset.
func (h *History) Acked(r Ref, at, offset int64) {
	op := h.recordResponse(r, at, Done, 1<<Append)
	op.Offset = offset
}

// Failed records that this attempt definitely did not store the batch. An earlier attempt may have.
func (h *History) Failed(r Ref, at int64) { h.recordResponse(r, at, Failed, 1<<Append) }

// Duplicate records a response without an offset, which means that an earlier attempt stored the
// batch.
func (h *History) Duplicate(r Ref, at int64) { h.recordResponse(r, at, Duplicate, 1<<Append) }

// Bounds records the log start and high watermark returned to an End operation. It also accepts a
// ReadToEnd that failed with OUT_OF_RANGE, and turns that operation into an End.
func (h *History) Bounds(r Ref, at, logStart, highWatermark int64) {
	op := h.recordResponse(r, at, Done, 1<<End|1<<ReadToEnd)
	op.Kind, op.LogStart, op.HighWatermark = End, logStart, highWatermark
}

// Records records the values that a Read or ReadToEnd returned. It copies them.
func (h *History) Records(r Ref, at int64, values []uint64) {
	h.recordResponse(r, at, Done, 1<<Read|1<<ReadToEnd)
	h.attachValues(r, values)
}

// SetLog sets the final log: values[i] is at offset logStart+i. It retains values. The caller must
// check that the replicas agree on this log.
func (h *History) SetLog(logStart int64, values []uint64) {
	if logStart < 0 {
		h.setMisuse("the final log starts at %d", logStart)
		logStart = 0
	}
	h.log, h.logStart, h.hasLog = values, logStart, true
}

// Len returns the number of recorded operations. Refs count from 0.
func (h *History) Len() int { return len(h.ops) }

// Op returns a copy of an operation.
func (h *History) Op(r Ref) Op { return h.ops[r] }

// Values returns the records that an append sent or a read returned. The caller must not modify
// them.
func (h *History) Values(r Ref) []uint64 {
	return h.values[h.ops[r].valuesStart:h.ops[r].valuesEnd:h.ops[r].valuesEnd]
}

// Describe returns a readable description of an operation and its response.
func (h *History) Describe(r Ref) string { return h.ops[r].text(h.Values(r)) }

func (h *History) recordCall(at int64, op Op) Ref {
	op.Call, op.Return = h.nextMoment(at), Forever
	if op.Offset < 0 && op.Kind != Append {
		h.setMisuse("operation %d reads from offset %d", len(h.ops), op.Offset)
	}
	h.ops = append(h.ops, op)
	return Ref(len(h.ops) - 1)
}

func (h *History) attachValues(r Ref, values []uint64) {
	h.ops[r].valuesStart = len(h.values)
	h.values = append(h.values, values...)
	h.ops[r].valuesEnd = len(h.values)
}

// recordResponse completes operation r and returns it. kinds is the bit set of operation kinds for
// which the response is valid.
func (h *History) recordResponse(r Ref, at int64, outcome Outcome, kinds uint) *Op {
	op := &h.ops[r]
	if kinds>>op.Kind&1 == 0 || op.Return != Forever {
		h.setMisuse("operation %d has no use for outcome %d: %s", r, outcome, h.Describe(r))
	}
	op.Outcome, op.Return = outcome, h.nextMoment(at)
	return op
}

func (h *History) nextMoment(at int64) Moment {
	if at < h.lastMoment.Time || at == math.MaxInt64 {
		h.setMisuse("an event at %dns comes after %v", at, h.lastMoment)
	}
	h.lastMoment = Moment{Time: at, Seq: h.lastMoment.Seq + 1}
	return h.lastMoment
}

func (h *History) setMisuse(format string, args ...any) {
	if h.misuseErr == nil {
		h.misuseErr = fmt.Errorf("%w: %s", ErrMisuse, fmt.Sprintf(format, args...))
	}
}

// events returns the events indexed by Moment.Seq, from 1. A call is the operation's Ref, and a
// response is its bitwise complement.
func (h *History) events() []Ref {
	events := make([]Ref, h.lastMoment.Seq+1)
	for i := range h.ops {
		events[h.ops[i].Call.Seq] = Ref(i)
		if h.ops[i].Return != Forever {
			events[h.ops[i].Return.Seq] = ^Ref(i)
		}
	}
	return events
}
