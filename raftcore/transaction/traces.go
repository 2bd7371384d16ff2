package transaction

import (
	"errors"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// tracedTransactionsMax limits how many transactions one Raft leader traces at a time. A leader can
// trace this many as a coordinator, and this many again as a participant.
const tracedTransactionsMax = 256

var errNotOpened = errors.New("the coordinator did not open the transaction")

// Traces records the spans of sampled transactions on one Raft leader, for one term. It observes
// the commands and messages of a Coordinator and a Participant, but does not affect them. It
// persists nothing, so a trace ends when the coordinator's leader changes. The methods of a nil
// *Traces do nothing.
//
// The coordinator decides whether a transaction is sampled. If the producer has sampled a write,
// the transaction joins that write's trace. Otherwise the coordinator's tracer decides when the
// transaction opens. The coordinator's messages carry the trace context to the participants.
type Traces struct {
	cfg       Config
	state     *CoordinatorState // nil unless the Raft group is a coordinator
	startSpan func(name string, parent trace.Context) *trace.Span

	coordinatedTxns map[string]*tracedTransaction // by transactional ID
	// openTxnContexts holds the trace contexts of the sampled transactions that are open in this
	// Raft group, by transactional ID.
	openTxnContexts map[string]trace.Context

	lastWriter      Writer
	lastWriterTrace trace.Context // the trace context that lastWriter sent, if any
	receivedTrace   trace.Context // the trace context of the message that is being handled
}

type tracedTransaction struct {
	span             *trace.Span
	commandsInFlight int
	// endedTxnNumber identifies the transaction among those of its transactional ID. It is nil
	// until the coordinator has applied the commit or abort.
	endedTxnNumber *coordinatorv1.TransactionNumber
}

// NewTraces returns the Traces for one term of a Raft leader. It also returns a wrapper of
// cfg.Cluster that adds trace contexts to messages. The caller must send its messages through that
// wrapper. state must be nil if the Raft group is not a coordinator.
func NewTraces(
	cfg Config, state *CoordinatorState, startSpan func(name string, parent trace.Context) *trace.Span,
) (*Traces, Cluster) {
	t := &Traces{
		cfg:             cfg,
		state:           state,
		startSpan:       startSpan,
		coordinatedTxns: map[string]*tracedTransaction{},
		openTxnContexts: map[string]trace.Context{},
	}
	return t, tracedCluster{cfg.Cluster, t}
}

func (t *Traces) startTransactionSpan(name string, parent trace.Context, id string) *trace.Span {
	span := t.startSpan(name, parent)
	if span == nil {
		return nil
	}
	return span.Set(trace.Text(trace.AttrTransactionalID, id), trace.Number(trace.AttrGroup, uint64(t.cfg.Group)))
}

// SaveProducerTrace saves the trace context of a producer's write, if any, so that the BeginRequest
// for that write carries the context to the coordinator. Call it before Participant.Admit.
func (t *Traces) SaveProducerTrace(w Writer, producerTrace trace.Context) {
	if t != nil {
		t.lastWriter = w
		t.lastWriterTrace = producerTrace
	}
}

// SaveMessageTrace saves the trace context of m, so that a command proposed for m joins
// that trace. Call it just before Participant.Receive.
func (t *Traces) SaveMessageTrace(m *coordinatorv1.TransactionMessage) {
	if t != nil {
		// An unsampled or missing traceparent yields an invalid context, which disables tracing.
		t.receivedTrace, _ = trace.Parse(m.GetTraceparent())
	}
}

// TraceBeginRequest starts tracing a transaction if m is a BeginRequest with a sampled trace
// context. Call it immediately before Coordinator.Receive. DropFinishedTransactions must not run
// between the two calls: the transaction is not open yet, so its trace would be dropped.
func (t *Traces) TraceBeginRequest(m *coordinatorv1.TransactionMessage) {
	if r := m.GetBeginRequest(); t != nil && IsValidID(r.GetId()) {
		if parent, _ := trace.Parse(m.GetTraceparent()); parent.Valid() {
			t.startTracingTransaction(r.GetId(), parent)
		}
	}
}

// startTracingTransaction starts the coordinator's span for a transaction. It does nothing if the
// transaction already has a span or is not sampled, or if tracedTransactionsMax is reached.
func (t *Traces) startTracingTransaction(id string, parent trace.Context) {
	if t.findOngoingTracedTxn(id) != nil ||
		len(t.coordinatedTxns) >= tracedTransactionsMax && t.coordinatedTxns[id] == nil {
		return
	}
	if span := t.startTransactionSpan(trace.SpanTransactionCoordinate, parent, id); span != nil {
		t.coordinatedTxns[id] = &tracedTransaction{span: span}
	}
}

func (t *Traces) findOngoingTracedTxn(id string) *tracedTransaction {
	if traced := t.coordinatedTxns[id]; traced != nil && traced.endedTxnNumber == nil {
		return traced
	}
	return nil
}

// TraceCoordinatorCommand starts the span of a command that a coordinator proposes. The span is nil
// if the command is not traced. The returned callback ends the span and then calls the given
// callback, so the caller must use it instead of the given one.
func (t *Traces) TraceCoordinatorCommand(
	c *coordinatorv1.TransactionCommand, then func(CommandResult, error),
) (*trace.Span, func(CommandResult, error)) {
	if t == nil || c.GetOperation() == nil {
		return nil, then
	}

	id := c.GetId()
	name := trace.SpanTransactionDecision
	if c.GetAdd() != nil {
		name = trace.SpanTransactionAdd
		if t.state.byID[id].GetOpen() == nil {
			t.startTracingTransaction(id, trace.Context{})
		}
	}

	traced := t.findOngoingTracedTxn(id)
	if traced == nil {
		return nil, then
	}

	traced.commandsInFlight++
	span := t.startTransactionSpan(name, traced.span.At(), id)
	return span, func(r CommandResult, err error) {
		traced.commandsInFlight--
		span.Fail(err)
		if ending := t.state.byID[id].GetEnding(); r.EndedTxnResult != NotEnded && len(ending) > 0 {
			traced.endedTxnNumber = ending[len(ending)-1].GetNumber()
			span.Set(resultAttr(r.EndedTxnResult))
			traced.span.Set(resultAttr(r.EndedTxnResult)).End()
		}

		span.End()
		then(r, err)
	}
}

// TraceParticipantCommand starts the span of a command that begins or ends a transaction at a
// participant (such as a partition). The span is nil if the command is not traced. The returned
// callback wraps the given callback, and the caller must use it instead of the given one.
func (t *Traces) TraceParticipantCommand(
	c *coordinatorv1.ParticipantCommand, then func(Effect, error),
) (*trace.Span, func(Effect, error)) {
	if t == nil {
		return nil, then
	}

	delete(t.openTxnContexts, c.GetId())
	if !t.receivedTrace.Valid() {
		return nil, then
	}

	var span *trace.Span
	if c.GetResult() != NotEnded {
		span = t.startTransactionSpan(trace.SpanTransactionEnd, t.receivedTrace, c.GetId()).
			Set(resultAttr(c.GetResult()))
	} else if span = t.startTransactionSpan(trace.SpanTransactionBegin, t.receivedTrace,
		c.GetId()); len(t.openTxnContexts) < tracedTransactionsMax {
		t.openTxnContexts[c.GetId()] = t.receivedTrace
	}

	return span, func(e Effect, err error) {
		span.Fail(err)
		span.End()
		then(e, err)
	}
}

// StartWriteSpan starts a span that shows an append in the trace of its transaction. id is the
// transactional ID. The new span links to appendSpan, which is the append's own span, if it has
// one.
//
// StartWriteSpan returns nil if the transaction is not sampled, or if appendSpan is already in the
// transaction's trace.
func (t *Traces) StartWriteSpan(id string, appendSpan trace.Context) *trace.Span {
	if t == nil {
		return nil
	}

	parent, isSampled := t.openTxnContexts[id]
	if !isSampled || parent.TraceID == appendSpan.TraceID {
		return nil
	}

	span := t.startTransactionSpan(trace.SpanTransactionWrite, parent, id)
	span.Link(appendSpan)
	return span
}

// DropFinishedTransactions stops tracing the transactions that have ended at all participants or
// never opened.
func (t *Traces) DropFinishedTransactions() {
	if t == nil {
		return
	}

	for id, traced := range t.coordinatedTxns { // the entries are independent, so order does not matter
		state := t.state.byID[id]
		if traced.endedTxnNumber != nil && len(state.GetEnding()) == 0 ||
			traced.endedTxnNumber == nil && traced.commandsInFlight == 0 && state.GetOpen() == nil {
			// Mark the span as failed in case the transaction never opened. If it committed or
			// aborted, the span has already ended and Fail has no effect.
			traced.span.Fail(errNotOpened)
			traced.span.End()
			delete(t.coordinatedTxns, id)
		}
	}
}

// Shutdown ends the spans of transactions that have not committed or aborted, and marks them as
// failed with err. Call it when the Raft term ends.
func (t *Traces) Shutdown(err error) {
	if t == nil {
		return
	}
	for _, traced := range t.coordinatedTxns { // the entries are independent, so order does not matter
		traced.span.Fail(err)
		traced.span.End()
	}
}

func resultAttr(r coordinatorv1.TransactionResult) trace.Attr {
	if r == Committed {
		return trace.Text(trace.AttrResult, "committed")
	}
	return trace.Text(trace.AttrResult, "aborted")
}

// contextFor returns the trace context to send with m. It returns the zero Context if m is not
// traced.
func (t *Traces) contextFor(m *coordinatorv1.TransactionMessage) trace.Context {
	r := m.GetBeginRequest()
	if r != nil && r.GetId() == t.lastWriter.ID && ProducerOf(r.GetProducer()) == t.lastWriter.Producer {
		return t.lastWriterTrace
	}
	if traced := t.findOngoingTracedTxn(m.GetBeginResponse().GetBegin().GetId()); traced != nil {
		return traced.span.At()
	}

	end := m.GetEndRequest()
	traced := t.coordinatedTxns[end.GetId()]
	if traced != nil && compareTxnNumbers(traced.endedTxnNumber, end.GetNumber()) == 0 {
		return traced.span.At()
	}
	return trace.Context{}
}

// tracedCluster adds trace contexts to outgoing messages.
type tracedCluster struct {
	Cluster
	traces *Traces
}

// Send implements Cluster.
func (c tracedCluster) Send(to raftcore.GroupID, m *coordinatorv1.TransactionMessage, isRetry bool) {
	m.Traceparent = c.traces.contextFor(m).Traceparent()
	c.Cluster.Send(to, m, isRetry)
}

// Respond implements Cluster.
func (c tracedCluster) Respond(to Address, m *coordinatorv1.TransactionMessage) {
	m.Traceparent = c.traces.contextFor(m).Traceparent()
	c.Cluster.Respond(to, m)
}
