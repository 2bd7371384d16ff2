package transaction

import (
	"errors"
	"testing"
	"time"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// tracesFixture wraps a coordinator's Traces and collects the ended spans. Its tracer samples
// either all new traces or none.
type tracesFixture struct {
	*Traces
	endedSpans []*trace.Span
}

func (f *tracesFixture) Ended(s *trace.Span) { f.endedSpans = append(f.endedSpans, s) }

func newTracesFixture(sampleAll bool) *tracesFixture {
	f := new(tracesFixture)
	f.Traces, _ = NewTraces(Config{}, &CoordinatorState{}, func(name string, parent trace.Context) *trace.Span {
		if !parent.Valid() && !sampleAll {
			return nil
		}
		return trace.New(name, trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{1}}, parent.SpanID, time.Time{}, f)
	})
	return f
}

func newAddParticipantCommand(id string) *coordinatorv1.TransactionCommand {
	return &coordinatorv1.TransactionCommand{
		Id:        id,
		Operation: &coordinatorv1.TransactionCommand_Add_{Add: &coordinatorv1.TransactionCommand_Add{}},
	}
}

func TestTracesUnsampledDoesNotAllocate(t *testing.T) {
	f := newTracesFixture(false)
	add := newAddParticipantCommand("id")
	begin := &coordinatorv1.ParticipantCommand{Id: "id"}
	m := &coordinatorv1.TransactionMessage{Message: &coordinatorv1.TransactionMessage_EndRequest{EndRequest: begin}}

	if n := testing.AllocsPerRun(10, func() {
		f.SaveProducerTrace(Writer{ID: "id"}, trace.Context{})
		f.SaveMessageTrace(m)
		first, _ := f.TraceCoordinatorCommand(add, nil)
		second, _ := f.TraceParticipantCommand(begin, nil)
		if first != nil || second != nil || f.StartWriteSpan("id", trace.Context{}) != nil ||
			f.contextFor(m).Traceparent() != "" {
			t.Error("an unsampled transaction has a span or traceparent, want neither")
		}
	}); n != 0 {
		t.Errorf("tracing an unsampled transaction allocates %v times, want 0", n)
	}
}

func TestSpanEndsIfTxnFailsToOpen(t *testing.T) {
	t.Parallel()
	f := newTracesFixture(true)
	_, then := f.TraceCoordinatorCommand(newAddParticipantCommand("id"), func(CommandResult, error) {})
	f.DropFinishedTransactions()
	if len(f.coordinatedTxns) != 1 {
		t.Fatalf("%d transactions are traced while the first command is in flight, want 1", len(f.coordinatedTxns))
	}

	then(CommandResult{}, ErrFenced)
	f.DropFinishedTransactions()
	if len(f.coordinatedTxns) != 0 || len(f.endedSpans) != 2 || f.endedSpans[1].Failure != errNotOpened.Error() {
		t.Errorf("after the first command failed: %d traced transactions, ended spans %+v, want 0, and 2 spans, "+
			"the second failed with %q", len(f.coordinatedTxns), f.endedSpans, errNotOpened)
	}
}

func TestTraceCountLimitAndShutdown(t *testing.T) {
	t.Parallel()
	f := newTracesFixture(true)
	for i := range tracedTransactionsMax + 1 {
		f.TraceCoordinatorCommand(newAddParticipantCommand(string(rune('a'+i))), nil)
	}

	f.Shutdown(errors.New("deposed"))
	if len(f.endedSpans) != tracedTransactionsMax {
		t.Errorf("Shutdown() ended %d spans, want %d", len(f.endedSpans), tracedTransactionsMax)
	}
}
