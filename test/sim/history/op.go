package history

import (
	"fmt"
	"math"
	"strings"
)

// OpKind is the type of a client operation.
type OpKind uint8

// The kinds of operation.
const (
	Append     OpKind = iota // append a batch
	GetOffsets               // get the linearizable log start and high watermark
	Read                     // read from an offset on any replica, which may lag
	ReadToEnd                // read from an offset to the current end of the log; linearizable
)

// Outcome is the result of an operation as its client knows it.
type Outcome uint8

// The outcomes. An append stays Unknown if it gets no response, or an "outcome unknown" error.
const (
	Unknown   Outcome = iota // may take effect at any time after its call, or never
	Done                     // a completed read, or an append acknowledged at Offset
	Failed                   // definitely not stored by this attempt
	Duplicate                // stored by an earlier attempt, at an offset that is no longer known
)

// EventTime is the time at which a call or a response was recorded.
//
// Invariant: Seq and Time have the same order, because History rejects times that run backwards.
type EventTime struct {
	Time int64 // simulated nanoseconds, used only in error messages
	Seq  int64 // position among all events, from 1; defines the order
}

// NoResponseTime is the return time of an operation that got no response.
var NoResponseTime = EventTime{Time: math.MaxInt64, Seq: math.MaxInt64}

// Before reports whether m was recorded before o.
func (m EventTime) Before(o EventTime) bool { return m.Seq < o.Seq }

func (m EventTime) String() string { return fmt.Sprintf("%dns #%d", m.Time, m.Seq) }

// Producer holds the producer ID, epoch and sequence of an idempotent append. Appends with equal
// Producers are retries of one batch, which is stored at most once. The zero value means a
// non-idempotent append, where every call may store the batch again.
type Producer struct {
	ID int64 // starts at 1
	// Sequence of the batch's first record; starts at 0 in each epoch and never wraps.
	Sequence int64
	Epoch    int16
}

// Op is one client operation. It holds no pointers, so the garbage collector need not scan millions
// of them. History.ValuesOfOp returns its records.
type Op struct {
	Kind                 OpKind
	Outcome              Outcome
	Client               int
	Producer             Producer
	CallTime, ReturnTime EventTime
	Offset               int64 // first offset acknowledged (Append) or requested (reads)
	LogStart             int64 // set for GetOffsets only
	HighWatermark        int64 // set for GetOffsets only
	// The operation's records are History.allRecordValues[valuesStart:valuesEnd].
	valuesStart, valuesEnd int
}

// endOffset returns the offset after the last record that a successful operation wrote or read. For
// GetOffsets, it returns the high watermark.
func (op *Op) endOffset() int64 {
	if op.Kind == GetOffsets {
		return op.HighWatermark
	}
	return op.Offset + int64(op.valuesEnd-op.valuesStart)
}

// returnedExactEndOffset reports whether op has succeeded and returned the log's current end
// offset. A plain Read never does, because a lagging replica may serve it.
func (op *Op) returnedExactEndOffset() bool {
	return op.Outcome == Done && (op.Kind == GetOffsets || op.Kind == ReadToEnd)
}

func (op *Op) describe(values []uint64) string {
	var b strings.Builder
	fmt.Fprintf(&b, "{client %d ", op.Client)
	switch op.Kind {
	case Append:
		fmt.Fprintf(&b, "appends %s", formatValues(values))
		if op.Producer.ID != 0 {
			fmt.Fprintf(&b, " as producer %d epoch %d sequence %d",
				op.Producer.ID, op.Producer.Epoch, op.Producer.Sequence)
		}
	case GetOffsets:
		b.WriteString("asks for the end")
	case Read:
		fmt.Fprintf(&b, "reads from %d", op.Offset)
	case ReadToEnd:
		fmt.Fprintf(&b, "reads from %d to the end", op.Offset)
	}

	fmt.Fprintf(&b, " at %v, %s", op.CallTime, op.responseText(values))
	if op.Outcome != Unknown {
		fmt.Fprintf(&b, " at %v", op.ReturnTime)
	}
	return b.String() + "}"
}

func (op *Op) responseText(values []uint64) string {
	switch {
	case op.Outcome == Unknown:
		return "never answered"
	case op.Outcome == Failed:
		return "rejected as not stored"
	case op.Outcome == Duplicate:
		return "acknowledged as a duplicate"
	case op.Kind == Append:
		return fmt.Sprintf("acknowledged as [%d, %d)", op.Offset, op.endOffset())
	case op.Kind == GetOffsets:
		return fmt.Sprintf("told [%d, %d)", op.LogStart, op.HighWatermark)
	default:
		return fmt.Sprintf("got %s up to %d", formatValues(values), op.endOffset())
	}
}

// printedValuesMax limits the number of values printed in a message.
const printedValuesMax = 12

func formatValues(values []uint64) string {
	if len(values) <= printedValuesMax {
		return fmt.Sprint(values)
	}
	head := fmt.Sprint(values[:printedValuesMax-2])
	return fmt.Sprintf("%s ... %d] (%d values)", head[:len(head)-1], values[len(values)-1], len(values))
}
