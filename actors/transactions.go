package actors

import (
	"cmp"
	"errors"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// TransactionMessage carries a message between a transaction coordinator and a participant (a Raft
// group that the transaction writes to). The sender and the receiver are both Raft leaders.
type TransactionMessage struct {
	From    transaction.Address
	Message *coordinatorv1.TransactionMessage
}

var _ Request = (*TransactionMessage)(nil)

// Fail implements Request. The transaction protocol tolerates lost messages.
func (*TransactionMessage) Fail(error) {}

func (*TransactionMessage) wakeMode() wakeMode { return wakesUntilServed }

func (m *TransactionMessage) deliver(r *Replica) { r.kind.receiveTransactional(m) }

// transactionOwner is the part of transaction handling that differs between a partition and a
// coordinator.
type transactionOwner interface {
	// activateTransactions calls transactionLeader.startParticipant, unless the participant is
	// running or the state machine does not support transactions.
	activateTransactions()
	// serveTransactional serves or fails a request. The participant is running.
	serveTransactional(Request)
	encodeParticipantCommand(*coordinatorv1.ParticipantCommand) (*Propose, error)
}

// transactionLeader handles Kafka transactions on the Raft leader of a partition or a coordinator.
// It proposes their commands, and runs the participant role, which accepts a transaction's writes.
// The role starts on first use, after all entries of earlier terms are applied.
type transactionLeader struct {
	*kindDeps
	owner transactionOwner

	participant *transaction.Participant // nil until the transaction participant role starts
	// traces is nil until the participant has started. It stays nil if tracing is disabled.
	traces                     *transaction.Traces
	messagesAwaitingActivation []Request

	ticksUntilOrphanedTxnCheck int
}

// receive handles a transactional Propose, a TransactionRequest, a TransactionalOffsetCommit or a
// TransactionMessage.
func (t *transactionLeader) receive(msg Request) {
	switch {
	case t.termAsLeader() == 0 || t.hasFailed():
		failTransactionRequest(msg, t.notLeaderError())
	case t.cfg.TransactionCluster == nil:
		failTransactionRequest(msg, transaction.ErrNotEnabled)
	case !isCaughtUpLeader(t.host) || len(t.messagesAwaitingActivation) > 0:
		t.messagesAwaitingActivation = append(t.messagesAwaitingActivation, msg)
	default:
		t.serve(msg)
	}
}

// failTransactionRequest fails msg with err. msg is a transactional Propose or another message that
// transactionLeader.receive handles.
func failTransactionRequest(msg Request, err error) {
	if p, ok := msg.(*Propose); ok {
		p.reject(err)
		return
	}
	msg.Fail(err)
}

func (t *transactionLeader) serve(msg Request) {
	t.owner.activateTransactions()
	if t.participant == nil {
		failTransactionRequest(msg, t.notLeaderError())
		return
	}

	t.owner.serveTransactional(msg)
}

func (t *transactionLeader) deliverToParticipant(m *TransactionMessage) {
	t.traces.SaveMessageTrace(m.Message)
	t.participant.Receive(m.From, m.Message)
}

// canServe reports whether the replica may start its roles in transactions and run their timers.
func (t *transactionLeader) canServe() bool {
	return isCaughtUpLeader(t.host) && t.cfg.TransactionCluster != nil
}

// serveWaitingIfLeader serves the waiting messages once this replica is leader and has applied an
// entry of its term.
func (t *transactionLeader) serveWaitingIfLeader() {
	if len(t.messagesAwaitingActivation) == 0 || !isCaughtUpLeader(t.host) {
		return
	}

	waiting := t.messagesAwaitingActivation
	t.messagesAwaitingActivation = nil
	for _, m := range waiting {
		t.serve(m)
	}
}

// startParticipant starts the participant role. coordinated is nil on a partition. A coordinator
// must start its own role with the returned configuration.
func (t *transactionLeader) startParticipant(
	state *transaction.ParticipantState, coordinated *transaction.CoordinatorState,
) transaction.Config {
	cfg := transaction.Config{
		Group:    t.cfg.Group,
		Term:     t.termAsLeader(),
		Replica:  t,
		Cluster:  t.cfg.TransactionCluster,
		Limits:   t.cfg.Transactions,
		Counters: &t.cfg.Counters.Transactions,
	}

	if tracer := t.cfg.Tracing.Tracer; tracer != nil {
		t.traces, cfg.Cluster = transaction.NewTraces(cfg, coordinated, tracer.Start)
	}

	t.participant = transaction.NewParticipant(state, cfg)
	return cfg
}

// deactivate stops the participant role when this replica's leadership ends. It fails the waiting
// requests with err.
func (t *transactionLeader) deactivate(err error) {
	if t.participant != nil {
		t.participant.Shutdown(err)
	}

	for _, m := range t.messagesAwaitingActivation {
		failTransactionRequest(m, err)
	}

	t.traces.Shutdown(err)
	t.participant = nil
	t.traces = nil
	t.messagesAwaitingActivation = nil
}

// ProposeCoordinatorCommand implements transaction.Replica.
func (t *transactionLeader) ProposeCoordinatorCommand(
	c *coordinatorv1.TransactionCommand, then func(transaction.CommandResult, error),
) {
	payload, err := proto.Marshal(&coordinatorv1.Command{Command: &coordinatorv1.Command_Transaction{Transaction: c}})
	span, then := t.traces.TraceCoordinatorCommand(c, then)
	proposeTransactionCommand(t, &Propose{Payload: payload}, err, span, then)
}

// ProposeParticipantCommand implements transaction.Replica.
func (t *transactionLeader) ProposeParticipantCommand(
	c *coordinatorv1.ParticipantCommand, then func(transaction.Effect, error),
) {
	span, then := t.traces.TraceParticipantCommand(c, then)
	p, err := t.owner.encodeParticipantCommand(c)
	proposeTransactionCommand(t, p, err, span, then)
}

// proposeTransactionCommand proposes p, and passes the state machine's result (Outcome.Value)
// to the callback. If encodeErr is not nil, it proposes nothing and the callback receives
// encodeErr. span is nil unless the command is traced.
func proposeTransactionCommand[T any](
	t *transactionLeader, p *Propose, encodeErr error, span *trace.Span, then func(T, error),
) {
	reply := transactionCommandReply[T]{t.host, then}
	if encodeErr != nil {
		reply.OnProposalResult(ProposeResult{Err: encodeErr})
		return
	}

	p.Term = t.termAsLeader()
	p.Reply = reply
	if span != nil {
		p.proposeSpan = t.cfg.Tracing.startSpan(trace.SpanPropose, span.At())
	}
	t.propose(p)
}

type transactionCommandReply[T any] struct {
	callbackRunner host
	callback       func(T, error)
}

var errInvalidTransactionCommand = errors.New("the state machine cannot apply the transaction command")

// OnProposalResult implements ProposeReply.
func (r transactionCommandReply[T]) OnProposalResult(res ProposeResult) {
	value, _ := res.Outcome.Value.(T) // value is the zero value unless the command was accepted
	rejection, _ := res.Outcome.Value.(error)
	if res.Outcome.Verdict == raftcore.Invalid {
		rejection = errInvalidTransactionCommand
	}
	r.callbackRunner.queueCallback(func(err error) { r.callback(value, err) }, cmp.Or(res.Err, rejection))
}

// ConfirmLeadership implements transaction.Replica.
func (t *transactionLeader) ConfirmLeadership(then func(error)) {
	t.readIndex(leadershipCheckReply{t.host, then})
}

type leadershipCheckReply struct {
	callbackRunner host
	callback       func(error)
}

// OnEndOffset implements EndOffsetReply.
func (r leadershipCheckReply) OnEndOffset(_, _ raftcore.Offset, _ uint64, err error) {
	r.callbackRunner.queueCallback(r.callback, err)
}

// advanceWriteTimeouts advances the timeouts of waiting writes. Do not call it with ticks that
// passed while the Raft group was quiesced, because they may precede a write's arrival.
func (t *transactionLeader) advanceWriteTimeouts(ticks int) {
	if t.participant != nil && ticks > 0 {
		t.participant.AdvanceClock(t.cfg.ticksToMillis(ticks))
	}
}

// advanceOrphanCheckTimer reports whether checkOrphanedTransactions is due, and then restarts the
// timer.
func (t *transactionLeader) advanceOrphanCheckTimer(ticks int) (isDue bool) {
	t.ticksUntilOrphanedTxnCheck -= ticks
	if t.ticksUntilOrphanedTxnCheck > 0 {
		return false
	}

	t.ticksUntilOrphanedTxnCheck = t.cfg.RetentionTicks
	return true
}

func (t *transactionLeader) checkOrphanedTransactions() {
	if t.participant != nil {
		t.participant.CheckOrphanedTransactions(t.timeFromVoterClocks().Millis)
	}
}

func (t *transactionLeader) hasPendingWork() bool {
	return t.participant != nil && t.participant.NeedsTicks() || len(t.messagesAwaitingActivation) > 0
}
