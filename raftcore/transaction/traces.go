package transaction

import (
	"errors"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// tracedTransactionsMax limits how many transactions one leader traces in each of its roles.
const tracedTransactionsMax = 256

var errNotOpened = errors.New("the coordinator did not open the transaction")

// Traces records the spans of sampled transactions on one leader, for one Raft term. It only
// observes the commands and messages of a Coordinator and a Participant. It stores nothing, so a
// trace ends when the coordinator's leader changes. The methods of a nil *Traces do nothing.
//
// The coordinator makes the sampling decision. It joins the trace of a producer that has sampled a
// write, and otherwise asks its tracer when the transaction opens. Its messages then carry the trace
// context to the participants.
type Traces struct {
	cfg       Config
	state     *CoordinatorState // nil in a partition
	startSpan func(name string, parent trace.Context) *trace.Span

	coordinated map[string]*tracedTransaction // by transactional ID
	begun       map[string]trace.Context      // the transactions that are open at this participant

	lastWriter      Writer
	lastWriterTrace trace.Context // the context that lastWriter sent, if any
	receivedTrace   trace.Context // the context of the message that is being handled
}

type tracedTransaction struct {
	span             *trace.Span
	commandsInFlight int
	endedNumber      *coordinatorv1.TransactionNumber // set once the result is committed
}

// NewTraces returns the Traces for a new leader's term. The caller must use the returned Cluster in
// place of cfg.Cluster. state is nil unless the Raft group is a coordinator.
func NewTraces(cfg Config, state *CoordinatorState, startSpan func(name string, parent trace.Context) *trace.Span) (*Traces, Cluster) {
	t := &Traces{cfg: cfg, state: state, startSpan: startSpan, coordinated: map[string]*tracedTransaction{}, begun: map[string]trace.Context{}}
	return t, tracedCluster{cfg.Cluster, t}
}

func (t *Traces) start(name string, parent trace.Context, id string) *trace.Span {
	span := t.startSpan(name, parent)
	if span == nil {
		return nil
	}
	return span.Set(trace.Text(trace.AttrTransactionalID, id), trace.Number(trace.AttrGroup, uint64(t.cfg.Group)))
}

// BeforeAdmit must be called before Participant.Admit, with the producer's trace context if it has
// sent one.
func (t *Traces) BeforeAdmit(w Writer, producerTrace trace.Context) {
	if t != nil {
		t.lastWriter, t.lastWriterTrace = w, producerTrace
	}
}

// BeforeReceive must be called just before Participant.Receive.
func (t *Traces) BeforeReceive(m *coordinatorv1.TransactionMessage) {
	if t != nil {
		t.receivedTrace, _ = trace.Parse(m.GetTraceparent()) // the context is invalid unless it is sampled
	}
}

// BeforeCoordinatorReceive must be called just before Coordinator.Receive. If DropFinished ran in
// between, it would drop the trace of a transaction that is about to open.
func (t *Traces) BeforeCoordinatorReceive(m *coordinatorv1.TransactionMessage) {
	if r := m.GetBeginRequest(); t != nil && IsValidID(r.GetId()) {
		if parent, _ := trace.Parse(m.GetTraceparent()); parent.Valid() {
			t.startTransaction(r.GetId(), parent)
		}
	}
}

// startTransaction starts the coordinator's span, unless the transaction has one or is not sampled.
func (t *Traces) startTransaction(id string, parent trace.Context) {
	if t.undecided(id) != nil || len(t.coordinated) >= tracedTransactionsMax && t.coordinated[id] == nil {
		return
	}
	if span := t.start(trace.SpanTransactionCoordinate, parent, id); span != nil {
		t.coordinated[id] = &tracedTransaction{span: span}
	}
}

func (t *Traces) undecided(id string) *tracedTransaction {
	if traced := t.coordinated[id]; traced != nil && traced.endedNumber == nil {
		return traced
	}
	return nil
}

// TraceCoordinatorCommand starts the span of a command, or returns nil if the command is not
// traced. The caller must use the returned callback in place of then.
func (t *Traces) TraceCoordinatorCommand(c *coordinatorv1.TransactionCommand, then func(Result, error)) (*trace.Span, func(Result, error)) {
	if t == nil || c.GetOperation() == nil {
		return nil, then
	}
	id, name := c.GetId(), trace.SpanTransactionDecision
	if c.GetAdd() != nil {
		if name = trace.SpanTransactionAdd; t.state.byID[id].GetOpen() == nil {
			t.startTransaction(id, trace.Context{})
		}
	}
	traced := t.undecided(id)
	if traced == nil {
		return nil, then
	}
	traced.commandsInFlight++
	span := t.start(name, traced.span.At(), id)
	return span, func(r Result, err error) {
		traced.commandsInFlight--
		span.Fail(err)
		if ending := t.state.byID[id].GetEnding(); r.Ended != NotEnded && len(ending) > 0 {
			traced.endedNumber = ending[len(ending)-1].GetNumber()
			span.Set(resultAttr(r.Ended))
			traced.span.Set(resultAttr(r.Ended)).End()
		}
		span.End()
		then(r, err)
	}
}

// TraceParticipantCommand is like TraceCoordinatorCommand, for a begin or end command.
func (t *Traces) TraceParticipantCommand(c *coordinatorv1.ParticipantCommand, then func(Effect, error)) (*trace.Span, func(Effect, error)) {
	if t == nil {
		return nil, then
	}
	delete(t.begun, c.GetId())
	if !t.receivedTrace.Valid() {
		return nil, then
	}
	var span *trace.Span
	if c.GetResult() != NotEnded {
		span = t.start(trace.SpanTransactionEnd, t.receivedTrace, c.GetId()).Set(resultAttr(c.GetResult()))
	} else if span = t.start(trace.SpanTransactionBegin, t.receivedTrace, c.GetId()); len(t.begun) < tracedTransactionsMax {
		t.begun[c.GetId()] = t.receivedTrace
	}
	return span, func(e Effect, err error) {
		span.Fail(err)
		span.End()
		then(e, err)
	}
}

// StartWriteSpan starts the span that represents an admitted append in its transaction's trace.
// appendSpan is the append's own span, if it is sampled. The result is nil if the transaction is not
// sampled, or the append is already in the same trace.
func (t *Traces) StartWriteSpan(id string, appendSpan trace.Context) *trace.Span {
	if t == nil {
		return nil
	}
	parent, isSampled := t.begun[id]
	if !isSampled || parent.TraceID == appendSpan.TraceID {
		return nil
	}
	span := t.start(trace.SpanTransactionWrite, parent, id)
	span.Link(appendSpan)
	return span
}

// DropFinished stops tracing the transactions that have ended at all participants or never opened.
func (t *Traces) DropFinished() {
	if t == nil {
		return
	}
	for id, traced := range t.coordinated { // the entries are independent, so order does not matter
		state := t.state.byID[id]
		if traced.endedNumber != nil && len(state.GetEnding()) == 0 || traced.endedNumber == nil && traced.commandsInFlight == 0 && state.GetOpen() == nil {
			traced.span.Fail(errNotOpened) // has no effect if the decision has ended the span
			traced.span.End()
			delete(t.coordinated, id)
		}
	}
}

// Shutdown fails the spans of the undecided transactions with err when the Raft term ends.
func (t *Traces) Shutdown(err error) {
	if t == nil {
		return
	}
	for _, traced := range t.coordinated { // the entries are independent, so order does not matter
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

// contextFor returns the trace context to send with m, which is invalid if there is none.
func (t *Traces) contextFor(m *coordinatorv1.TransactionMessage) trace.Context {
	if r := m.GetBeginRequest(); r != nil && r.GetId() == t.lastWriter.ID && ProducerOf(r.GetProducer()) == t.lastWriter.Producer {
		return t.lastWriterTrace
	}
	if traced := t.undecided(m.GetBeginResponse().GetBegin().GetId()); traced != nil {
		return traced.span.At()
	}
	end := m.GetEndRequest()
	if traced := t.coordinated[end.GetId()]; traced != nil && compareNumbers(traced.endedNumber, end.GetNumber()) == 0 {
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
