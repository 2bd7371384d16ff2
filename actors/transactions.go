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

// TransactionRequest carries a client's request to the coordinator of its transactional ID. As with
// ConsumerGroupRequest, the reply normally runs on the replica's goroutine.
type TransactionRequest struct{ Request transaction.Request }

// TransactionalOffsetCommit carries Kafka's TxnOffsetCommit to the consumer group's coordinator.
// Request.Producer must be Writer.Producer.
type TransactionalOffsetCommit struct {
	Writer     transaction.Writer
	Connection transaction.Connection
	Request    *coordinator.OffsetCommitRequest

	ProducerTrace trace.Context // see Propose
}

// TransactionMessage is a message between the leaders of a coordinator and a participant.
type TransactionMessage struct {
	From    transaction.Address
	Message *coordinatorv1.TransactionMessage
}

// CoordinatorWaitObserver is an optional interface of a ProposeReply. It reports the time in which a
// transactional append waits for its coordinator, and not for the disk. Its methods must not block.
type CoordinatorWaitObserver interface {
	// BeginCoordinatorWait returns an error if the append must fail instead of waiting.
	BeginCoordinatorWait() error
	// EndCoordinatorWait is called before the append is proposed. It is not called if the append
	// fails while it waits.
	EndCoordinatorWait()
}

// TransactionalStateMachine is a Machine whose records can be written in transactions.
type TransactionalStateMachine interface {
	Machine
	Transactions() *transaction.ParticipantState
}

// transactionLeader runs a leader's roles in transactions. A partition is a participant. A
// coordinator group is both a coordinator and, for the offsets of its consumer groups, a
// participant. The roles start on first use, after all entries of earlier terms are applied.
type transactionLeader struct {
	*sharedState
	proposer          *proposer
	linearizableReads *readIndexQueue
	groupCoordinator  *groupCoordinator // runs the callbacks, and detects pauses of the process

	coordinator        *transaction.Coordinator // nil unless active
	participant        *transaction.Participant // nil unless active
	traces             *transaction.Traces      // nil unless active and tracing is enabled
	awaitingActivation []any

	ticksUntilOrphanCheck, ticksUntilIDExpiry int
}

// receive handles a transactional Propose, or one of the messages in this file.
func (t *transactionLeader) receive(msg any) {
	switch {
	case t.leaderTerm == 0 || t.fatalErr != nil:
		failTransactionRequest(msg, t.notLeaderError())
	case t.cfg.TransactionCluster == nil || !t.cfg.Gate.Version().Has(raftcore.FeatureTransactions):
		failTransactionRequest(msg, transaction.ErrNotEnabled)
	case t.appliedState.AppliedTerm != t.leaderTerm || len(t.awaitingActivation) > 0:
		t.awaitingActivation = append(t.awaitingActivation, msg)
	default:
		t.serve(msg)
	}
}

// failTransactionRequest fails a message that transactionLeader.receive accepts.
func failTransactionRequest(msg any, err error) {
	if p, ok := msg.(*Propose); ok {
		p.reject(err)
		return
	}
	FailRequest(msg, err)
}

func (t *transactionLeader) serve(msg any) {
	if t.activate(); t.participant == nil {
		failTransactionRequest(msg, t.notLeaderError())
		return
	}
	switch m := msg.(type) {
	case *Propose:
		t.admitAppend(m)
	case *TransactionalOffsetCommit:
		t.commitOffsets(m)
	case *TransactionRequest:
		if t.coordinator == nil {
			m.Request.Refuse(t.notLeaderError())
			return
		}
		t.coordinator.Serve(m.Request)
	case *TransactionMessage:
		t.traces.BeforeReceive(m.Message)
		t.participant.Receive(m.From, m.Message)
		t.deliverToCoordinator(m)
	}
}

// tracedWriteReply ends the span of an append in its transaction's trace.
type tracedWriteReply struct {
	ProposeReply
	span *trace.Span
}

// Proposed implements ProposeReply.
func (r tracedWriteReply) Proposed(res ProposeResult) {
	rejection, _ := res.Outcome.Value.(error)
	if r.span.Fail(cmp.Or(res.Err, rejection)); res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
		r.span.Set(trace.Number(trace.AttrOffset, int64(res.Outcome.Offset)))
	}
	r.span.End()
	r.ProposeReply.Proposed(res)
}

func (t *transactionLeader) admitAppend(m *Propose) {
	observer, isObserved := m.Reply.(CoordinatorWaitObserver)
	if isObserved = isObserved && t.participant.MustWait(*m.Transaction); isObserved {
		if err := observer.BeginCoordinatorWait(); err != nil {
			m.reject(err)
			return
		}
	}
	t.traces.BeforeAdmit(*m.Transaction, m.ProducerTrace)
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

// commitOffsets checks the consumer's membership only once the transaction has begun here. The
// group could otherwise rebalance between the check and the proposal.
func (t *transactionLeader) commitOffsets(m *TransactionalOffsetCommit) {
	if err := t.participant.CheckConnection(m.Writer, m.Connection); err != nil {
		m.Request.Refuse(err)
		return
	}
	t.traces.BeforeAdmit(m.Writer, m.ProducerTrace)
	t.participant.Admit(m.Writer, func(err error) {
		if err != nil {
			m.Request.Refuse(err)
			return
		}
		t.groupCoordinator.handleRequest(&ConsumerGroupRequest{m.Request})
	})
}

// deliverToCoordinator passes on a participant's message. After a pause of the process, it first
// confirms leadership: the coordinator could allow a transaction that ended so long ago that the
// participant has forgotten it.
func (t *transactionLeader) deliverToCoordinator(m *TransactionMessage) {
	c := t.coordinator
	if c == nil {
		return
	}
	deliver := func() {
		t.traces.BeforeCoordinatorReceive(m.Message)
		c.Receive(m.From, m.Message)
	}
	if m.Message.GetBeginRequest() == nil || !t.groupCoordinator.mayHaveBeenDeposed() {
		deliver()
		return
	}
	resumedAt := t.groupCoordinator.processResumedAtMillis
	t.ConfirmLeadership(func(err error) {
		if err == nil && c == t.coordinator { // otherwise the participant asks again
			t.groupCoordinator.onLeadershipConfirmed(resumedAt)
			deliver()
		}
	})
}

// activateIfLeader starts the coordinator's role at the beginning of a term, and serves the messages
// that have waited for that.
func (t *transactionLeader) activateIfLeader() {
	if t.leaderTerm == 0 || t.appliedState.AppliedTerm != t.leaderTerm {
		return
	}
	if _, ok := t.stateMachine.(*coordinator.StateMachine); ok && t.cfg.TransactionCluster != nil {
		t.activate()
	}
	waiting := t.awaitingActivation
	t.awaitingActivation = nil
	for _, m := range waiting {
		t.serve(m)
	}
}

func (t *transactionLeader) activate() {
	if t.participant != nil {
		return
	}
	cfg := transaction.Config{Group: t.cfg.Group, Term: t.leaderTerm, Replica: t, Cluster: t.cfg.TransactionCluster, Limits: t.cfg.Transactions, Counters: &t.cfg.Counters.Transactions}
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
		t.participant, t.coordinator = transaction.NewParticipant(m.OffsetTransactions(), cfg), transaction.NewCoordinator(m.Transactions(), cfg, now.Millis)
	}
}

// deactivate ends both roles at the end of a term, and fails the waiting requests with err.
func (t *transactionLeader) deactivate(err error) {
	if t.coordinator != nil {
		t.coordinator.Shutdown(err)
	}
	if t.participant != nil {
		t.participant.Shutdown(err)
	}
	for _, m := range t.awaitingActivation {
		failTransactionRequest(m, err)
	}
	t.traces.Shutdown(err)
	t.coordinator, t.participant, t.traces, t.awaitingActivation = nil, nil, nil, nil
}

// ProposeTransaction implements transaction.Replica.
func (t *transactionLeader) ProposeTransaction(c *coordinatorv1.TransactionCommand, then func(transaction.Result, error)) {
	payload, err := proto.Marshal(&coordinatorv1.Command{Command: &coordinatorv1.Command_Transaction{Transaction: c}})
	span, then := t.traces.TraceCoordinatorCommand(c, then)
	proposeTransactionCommand(t, payload, err, span, then)
}

// ProposeParticipant implements transaction.Replica.
func (t *transactionLeader) ProposeParticipant(c *coordinatorv1.ParticipantCommand, then func(transaction.Effect, error)) {
	span, then := t.traces.TraceParticipantCommand(c, then)
	if _, ok := t.stateMachine.(TransactionalStateMachine); ok {
		payload, err := partition.EncodeTransactionCommand(c)
		proposeTransactionCommand(t, payload, err, span, then)
		return
	}
	payload, err := proto.Marshal(&coordinatorv1.Command{Command: &coordinatorv1.Command_Participant{Participant: c}})
	proposeTransactionCommand(t, payload, err, span, then)
}

// proposeTransactionCommand proposes payload unless encodeErr is set. The callback gets the
// outcome's Value. span is nil unless the command is traced.
func proposeTransactionCommand[T any](t *transactionLeader, payload []byte, encodeErr error, span *trace.Span, then func(T, error)) {
	reply := transactionCommandReply[T]{t.groupCoordinator, then}
	if encodeErr != nil {
		reply.Proposed(ProposeResult{Err: encodeErr})
		return
	}
	p := &Propose{Payload: payload, Term: t.leaderTerm, Reply: reply}
	if span != nil {
		p.proposeSpan = t.cfg.Tracing.startSpan(trace.SpanPropose, span.At())
	}
	t.proposer.queuedProposals = append(t.proposer.queuedProposals, p)
}

type transactionCommandReply[T any] struct {
	callbacks *groupCoordinator
	then      func(T, error)
}

var errInvalidTransactionCommand = errors.New("the state machine cannot apply the transaction command")

// Proposed implements ProposeReply.
func (r transactionCommandReply[T]) Proposed(res ProposeResult) {
	value, _ := res.Outcome.Value.(T) // the zero value, unless the command was accepted
	rejection, _ := res.Outcome.Value.(error)
	if res.Outcome.Verdict == raftcore.Invalid {
		rejection = errInvalidTransactionCommand
	}
	r.callbacks.queueCallback(func(err error) { r.then(value, err) }, cmp.Or(res.Err, rejection))
}

// ConfirmLeadership implements transaction.Replica.
func (t *transactionLeader) ConfirmLeadership(then func(error)) {
	t.linearizableReads.pendingReads = append(t.linearizableReads.pendingReads, leadershipReply{t.groupCoordinator, then})
}

type leadershipReply struct {
	callbacks *groupCoordinator
	then      func(error)
}

// ReadEnd implements EndOffsetReply.
func (r leadershipReply) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	r.callbacks.queueCallback(r.then, err)
}

func (t *transactionLeader) advanceTicks(ticks int) {
	if t.participant != nil && ticks > 0 {
		t.participant.AdvanceClock(t.ticksToMillis(ticks))
	}
	t.advanceExpiryTimers(ticks)
}

// advanceExpiryTimers advances the timers that also run while the group is quiesced. The timeouts of
// waiting writes are not among them: a write that wakes the group has not waited for those ticks.
func (t *transactionLeader) advanceExpiryTimers(ticks int) {
	if ticks == 0 || t.leaderTerm == 0 || t.appliedState.AppliedTerm != t.leaderTerm || t.cfg.TransactionCluster == nil {
		return
	}
	if t.coordinator != nil {
		t.coordinator.AdvanceClock(t.ticksToMillis(ticks))
		t.traces.DropFinished()
		if t.ticksUntilIDExpiry -= ticks; t.ticksUntilIDExpiry <= 0 {
			t.ticksUntilIDExpiry = t.cfg.MinuteTicks
			if now := t.timeFromVoterClocks(); now.Agreed {
				t.coordinator.ExpireIDs(now.Millis)
			}
		}
	}
	if t.ticksUntilOrphanCheck -= ticks; t.ticksUntilOrphanCheck > 0 {
		return
	}
	t.ticksUntilOrphanCheck = t.cfg.RetentionTicks
	if m, ok := t.stateMachine.(TransactionalStateMachine); ok && m.Transactions().HasOpen() {
		t.activate()
	}
	if t.participant != nil {
		t.participant.CheckForOrphans(t.timeFromVoterClocks().Millis)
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

// hasPendingWork returns true while a coordinator has an open transaction, because its timeout needs
// ticks. A participant may quiesce during a transaction.
func (t *transactionLeader) hasPendingWork() bool {
	return t.coordinator != nil && t.coordinator.IsBusy() || t.participant != nil && t.participant.IsBusy() || len(t.awaitingActivation) > 0
}

func (t *transactionLeader) shutdown() { t.deactivate(ErrStopped) }
