package actors

import (
	"cmp"
	"errors"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// TransactionRequest carries a client's request to the transaction coordinator for the request's
// transactional ID. The reply callback runs on the replica's goroutine, unless the message cannot
// be delivered.
type TransactionRequest struct{ Request transaction.Request }

// TransactionalOffsetCommit carries Kafka's TxnOffsetCommit to the consumer group's coordinator.
// Request.Producer must equal Writer.Producer.
type TransactionalOffsetCommit struct {
	Writer     transaction.Writer
	Connection transaction.Connection
	Request    *coordinator.OffsetCommitRequest

	ProducerTrace trace.Context // see Propose.ProducerTrace
}

// TransactionMessage carries a message between a transaction coordinator and a participant (a Raft
// group that the transaction writes to). The sender and the receiver are both Raft leaders.
type TransactionMessage struct {
	From    transaction.Address
	Message *coordinatorv1.TransactionMessage
}

// CoordinatorWaitObserver is an optional interface that a ProposeReply can implement. The replica
// calls it when a transactional append starts and stops waiting for its transaction coordinator.
// The caller can then distinguish that wait from a wait for the disk. The methods must not block.
type CoordinatorWaitObserver interface {
	// BeginCoordinatorWait returns an error if the append must fail instead of waiting.
	BeginCoordinatorWait() error
	// EndCoordinatorWait is called when the append stops waiting for its transaction coordinator,
	// just before the append is proposed. It is not called if the append fails while it waits.
	EndCoordinatorWait()
}

// TransactionalStateMachine is a Machine whose records can be written in transactions.
type TransactionalStateMachine interface {
	Machine
	Transactions() *transaction.ParticipantState
}

// transactionLeader handles Kafka transactions on a Raft leader, in up to two roles:
//
//   - As transaction coordinator, it decides whether transactions commit or abort.
//   - As participant, it accepts a transaction's writes.
//
// A partition is only a participant. A coordinator's Raft group has both roles, because
// transactions also write consumer group offsets to it. A role starts on first use, after all
// entries of earlier terms are applied.
type transactionLeader struct {
	*sharedState
	proposer          *proposer
	linearizableReads *readIndexQueue
	// groupCoordinator is the consumer group coordinator. Transactions reuse its queue of callbacks
	// for finished commands, and its detection of process pauses.
	groupCoordinator *groupCoordinator

	coordinator *transaction.Coordinator // nil until the transaction coordinator role starts
	participant *transaction.Participant // nil until the transaction participant role starts
	// traces is nil until the coordinator or participant has started. It stays nil if tracing is
	// disabled.
	traces                     *transaction.Traces
	messagesAwaitingActivation []any

	ticksUntilOrphanedTxnCheck, ticksUntilTxnIDExpiry int
}

// receive handles a transactional Propose, a TransactionRequest, a TransactionalOffsetCommit or a
// TransactionMessage.
func (t *transactionLeader) receive(msg any) {
	switch {
	case t.leaderTerm == 0 || t.fatalErr != nil:
		failTransactionRequest(msg, t.notLeaderError())
	case t.cfg.TransactionCluster == nil || !t.cfg.Gate.Version().Has(raftcore.FeatureTransactions):
		failTransactionRequest(msg, transaction.ErrNotEnabled)
	case t.appliedState.AppliedTerm != t.leaderTerm || len(t.messagesAwaitingActivation) > 0:
		t.messagesAwaitingActivation = append(t.messagesAwaitingActivation, msg)
	default:
		t.serve(msg)
	}
}

// failTransactionRequest fails msg with err. msg is a transactional Propose or another message that
// transactionLeader.receive handles.
func failTransactionRequest(msg any, err error) {
	if p, ok := msg.(*Propose); ok {
		p.reject(err)
		return
	}
	FailRequest(msg, err)
}

func (t *transactionLeader) serve(msg any) {
	t.activate()
	if t.participant == nil {
		failTransactionRequest(msg, t.notLeaderError())
		return
	}

	switch m := msg.(type) {
	case *Propose:
		t.admitTransactionalAppend(m)
	case *TransactionalOffsetCommit:
		t.commitOffsets(m)
	case *TransactionRequest:
		if t.coordinator == nil {
			m.Request.Refuse(t.notLeaderError())
			return
		}
		t.coordinator.Serve(m.Request)
	case *TransactionMessage:
		t.traces.SaveMessageTrace(m.Message)
		t.participant.Receive(m.From, m.Message)
		t.deliverToCoordinator(m)
	}
}

// tracedWriteReply wraps the reply of a transactional append. When the result arrives, it ends the
// span that represents the append in the transaction's trace.
type tracedWriteReply struct {
	ProposeReply
	span *trace.Span
}

// OnProposalResult implements ProposeReply.
func (r tracedWriteReply) OnProposalResult(res ProposeResult) {
	rejection, _ := res.Outcome.Value.(error)
	r.span.Fail(cmp.Or(res.Err, rejection))
	if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
		r.span.Set(trace.Number(trace.AttrOffset, int64(res.Outcome.Offset)))
	}
	r.span.End()
	r.ProposeReply.OnProposalResult(res)
}

func (t *transactionLeader) admitTransactionalAppend(m *Propose) {
	observer, isObserved := m.Reply.(CoordinatorWaitObserver)
	isObserved = isObserved && t.participant.MustWaitForCoordinator(*m.Transaction)
	if isObserved {
		if err := observer.BeginCoordinatorWait(); err != nil {
			m.reject(err)
			return
		}
	}

	t.traces.SaveProducerTrace(*m.Transaction, m.ProducerTrace)
	t.participant.Admit(*m.Transaction, func(err error) {
		if err != nil {
			m.reject(err)
			return
		}
		if isObserved {
			observer.EndCoordinatorWait()
		}
		if span := t.traces.StartWriteSpan(m.Transaction.ID, m.proposeSpan.Above()); span != nil {
			m.Reply = tracedWriteReply{m.Reply, span.Set(trace.Number(trace.AttrBodyBytes, len(m.Payload)))}
		}
		t.proposer.queuedProposals = append(t.proposer.queuedProposals, m)
	})
}

// commitOffsets commits a consumer group's offsets as part of a transaction.
//
// It first waits until this Raft group has joined the transaction. Only then does it check that the
// consumer is a member of the consumer group. If it checked first, a rebalance during the wait
// could make the check stale.
func (t *transactionLeader) commitOffsets(m *TransactionalOffsetCommit) {
	if err := t.participant.RejectDelayedRequest(m.Writer, m.Connection); err != nil {
		m.Request.Refuse(err)
		return
	}

	t.traces.SaveProducerTrace(m.Writer, m.ProducerTrace)
	t.participant.Admit(m.Writer, func(err error) {
		if err != nil {
			m.Request.Refuse(err)
			return
		}
		t.groupCoordinator.handleRequest(&ConsumerGroupRequest{m.Request})
	})
}

// deliverToCoordinator passes a message to the transaction coordinator. The sender is a
// participant, which is a Raft group that the transaction writes to.
//
// After a pause of this process, this replica may have been deposed without noticing. It could then
// approve the start of a transaction that has already ended, and the participant may no longer have
// the state to detect that. So after a pause, a request to begin a transaction waits until a quorum
// confirms this leader.
func (t *transactionLeader) deliverToCoordinator(m *TransactionMessage) {
	c := t.coordinator
	if c == nil {
		return
	}

	deliver := func() {
		t.traces.TraceBeginRequest(m.Message)
		c.Receive(m.From, m.Message)
	}
	if m.Message.GetBeginRequest() == nil || !t.groupCoordinator.mayHaveBeenDeposed() {
		deliver()
		return
	}

	resumedAt := t.groupCoordinator.processResumedAtMillis
	t.ConfirmLeadership(func(err error) {
		// Deliver the message only if this replica is still the coordinator. Otherwise the message
		// is dropped, and the participant repeats its request.
		if err == nil && c == t.coordinator {
			t.groupCoordinator.onLeadershipConfirmed(resumedAt)
			deliver()
		}
	})
}

// activateIfLeader does nothing until this replica is leader and has applied an entry of its term.
// It then starts the transaction coordinator, if this Raft group has one, and serves the messages
// that arrived in the meantime.
func (t *transactionLeader) activateIfLeader() {
	if t.leaderTerm == 0 || t.appliedState.AppliedTerm != t.leaderTerm {
		return
	}
	if _, ok := t.stateMachine.(*coordinator.StateMachine); ok && t.cfg.TransactionCluster != nil {
		t.activate()
	}

	waiting := t.messagesAwaitingActivation
	t.messagesAwaitingActivation = nil
	for _, m := range waiting {
		t.serve(m)
	}
}

func (t *transactionLeader) activate() {
	if t.participant != nil {
		return
	}

	cfg := transaction.Config{
		Group:    t.cfg.Group,
		Term:     t.leaderTerm,
		Replica:  t,
		Cluster:  t.cfg.TransactionCluster,
		Limits:   t.cfg.Transactions,
		Counters: &t.cfg.Counters.Transactions,
	}

	if tracer := t.cfg.Tracing.Tracer; tracer != nil {
		var coordinated *transaction.CoordinatorState
		if m, ok := t.stateMachine.(*coordinator.StateMachine); ok {
			coordinated = m.Transactions()
		}
		t.traces, cfg.Cluster = transaction.NewTraces(cfg, coordinated, tracer.Start)
	}

	switch m := t.stateMachine.(type) {
	case TransactionalStateMachine:
		t.participant = transaction.NewParticipant(m.Transactions(), cfg)
	case *coordinator.StateMachine:
		now := t.timeFromVoterClocks()
		if !now.Agreed {
			now.Millis = 0
		}
		t.participant, t.coordinator =
			transaction.NewParticipant(m.OffsetCommitTransactions(), cfg),
			transaction.NewCoordinator(m.Transactions(), cfg, now.Millis)
	}
}

// deactivate stops the transaction coordinator and participant roles when this replica's leadership
// ends. It fails the waiting requests with err.
func (t *transactionLeader) deactivate(err error) {
	if t.coordinator != nil {
		t.coordinator.Shutdown(err)
	}
	if t.participant != nil {
		t.participant.Shutdown(err)
	}

	for _, m := range t.messagesAwaitingActivation {
		failTransactionRequest(m, err)
	}

	t.traces.Shutdown(err)
	t.coordinator = nil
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
	proposeTransactionCommand(t, payload, err, span, then)
}

// ProposeParticipantCommand implements transaction.Replica.
func (t *transactionLeader) ProposeParticipantCommand(
	c *coordinatorv1.ParticipantCommand, then func(transaction.Effect, error),
) {
	span, then := t.traces.TraceParticipantCommand(c, then)
	if _, ok := t.stateMachine.(TransactionalStateMachine); ok {
		payload, err := partition.EncodeTransactionCommand(c)
		proposeTransactionCommand(t, payload, err, span, then)
		return
	}
	payload, err := proto.Marshal(&coordinatorv1.Command{Command: &coordinatorv1.Command_Participant{Participant: c}})
	proposeTransactionCommand(t, payload, err, span, then)
}

// proposeTransactionCommand proposes payload, and passes the state machine's result (Outcome.Value)
// to the callback. If encodeErr is not nil, it proposes nothing and the callback receives
// encodeErr. span is nil unless the command is traced.
func proposeTransactionCommand[T any](
	t *transactionLeader, payload []byte, encodeErr error, span *trace.Span, then func(T, error),
) {
	reply := transactionCommandReply[T]{t.groupCoordinator, then}
	if encodeErr != nil {
		reply.OnProposalResult(ProposeResult{Err: encodeErr})
		return
	}

	p := &Propose{Payload: payload, Term: t.leaderTerm, Reply: reply}
	if span != nil {
		p.proposeSpan = t.cfg.Tracing.startSpan(trace.SpanPropose, span.At())
	}
	t.proposer.queuedProposals = append(t.proposer.queuedProposals, p)
}

type transactionCommandReply[T any] struct {
	callbackRunner *groupCoordinator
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
	t.linearizableReads.pendingReads = append(t.linearizableReads.pendingReads,
		leadershipCheckReply{t.groupCoordinator, then})
}

type leadershipCheckReply struct {
	callbackRunner *groupCoordinator
	callback       func(error)
}

// OnEndOffset implements EndOffsetReply.
func (r leadershipCheckReply) OnEndOffset(_, _ raftcore.Offset, _ uint64, err error) {
	r.callbackRunner.queueCallback(r.callback, err)
}

func (t *transactionLeader) advanceTicks(ticks int) {
	if t.participant != nil && ticks > 0 {
		t.participant.AdvanceClock(t.ticksToMillis(ticks))
	}
	t.advanceExpiryTimers(ticks)
}

// advanceExpiryTimers advances the timers that expire transactions and transactional IDs. These
// timers keep running while the Raft group is quiesced (idle).
//
// The timeouts of waiting writes are not advanced here. The ticks may cover an idle period before a
// write arrived, and that time must not count against the write.
func (t *transactionLeader) advanceExpiryTimers(ticks int) {
	if ticks == 0 || t.leaderTerm == 0 || t.appliedState.AppliedTerm != t.leaderTerm ||
		t.cfg.TransactionCluster == nil {
		return
	}

	if t.coordinator != nil {
		t.coordinator.AdvanceClock(t.ticksToMillis(ticks))
		t.traces.DropFinishedTransactions()
		t.ticksUntilTxnIDExpiry -= ticks
		if t.ticksUntilTxnIDExpiry <= 0 {
			t.ticksUntilTxnIDExpiry = t.cfg.MinuteTicks
			if now := t.timeFromVoterClocks(); now.Agreed {
				t.coordinator.ExpireIDs(now.Millis)
			}
		}
	}

	t.ticksUntilOrphanedTxnCheck -= ticks
	if t.ticksUntilOrphanedTxnCheck > 0 {
		return
	}

	t.ticksUntilOrphanedTxnCheck = t.cfg.RetentionTicks
	if m, ok := t.stateMachine.(TransactionalStateMachine); ok && m.Transactions().HasOpen() {
		t.activate()
	}
	if t.participant != nil {
		t.participant.CheckOrphanedTransactions(t.timeFromVoterClocks().Millis)
	}
}

// fillStatus sets the fields of s that describe transactions.
func (t *transactionLeader) fillStatus(s *Status) {
	if m, ok := t.stateMachine.(TransactionalStateMachine); ok {
		s.OldestTransaction = m.Transactions().OldestWithRecords()
	}
	if t.coordinator != nil {
		s.TransactionalIDs, s.OpenTransactions = t.coordinator.Stats()
	}
}

// hasPendingWork reports whether transactional work keeps the Raft group from quiescing. A
// transaction coordinator stays awake while a transaction is open, because the transaction's
// timeout needs ticks. A participant (a Raft group that the transaction writes to) may quiesce
// while the transaction is open.
func (t *transactionLeader) hasPendingWork() bool {
	return t.coordinator != nil && t.coordinator.NeedsTicks() || t.participant != nil && t.participant.NeedsTicks() ||
		len(t.messagesAwaitingActivation) > 0
}

func (t *transactionLeader) shutdown() { t.deactivate(ErrStopped) }
