package actors

import (
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/capacity"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// TransactionRequest carries a client's request to the transaction coordinator for the request's
// transactional ID. The reply callback runs on the replica's goroutine, unless the message cannot
// be delivered.
type TransactionRequest struct{ Request transaction.Request }

var _ Request = (*TransactionRequest)(nil)

// Fail implements Request.
func (m *TransactionRequest) Fail(err error) { m.Request.Refuse(err) }

func (*TransactionRequest) wakeMode() wakeMode { return wakesUntilServed }

func (m *TransactionRequest) deliver(r *Replica) { r.kind.receiveTransactional(m) }

// TransactionalOffsetCommit carries Kafka's TxnOffsetCommit to the consumer group's coordinator.
// Request.Producer must equal Writer.Producer.
type TransactionalOffsetCommit struct {
	Writer     transaction.Writer
	Connection transaction.Connection
	Request    *coordinator.OffsetCommitRequest

	ProducerTrace trace.Context // see Propose.ProducerTrace
}

var _ Request = (*TransactionalOffsetCommit)(nil)

// Fail implements Request.
func (m *TransactionalOffsetCommit) Fail(err error) { m.Request.Refuse(err) }

func (*TransactionalOffsetCommit) wakeMode() wakeMode { return wakesUntilServed }

func (m *TransactionalOffsetCommit) deliver(r *Replica) { r.kind.receiveTransactional(m) }

// transactionCoordinator decides whether transactions commit or abort, on a coordinator's Raft
// leader. That Raft group is also a participant, because transactions write consumer group offsets
// to it.
type transactionCoordinator struct {
	*coordinatorHost
	leader transactionLeader
	// groupCoordinator is the consumer group coordinator. Transactions reuse its detection of
	// process pauses.
	groupCoordinator *groupCoordinator

	coordinator  *transaction.Coordinator // nil until the transaction coordinator role starts
	expiryChecks expirySchedule
}

// activateIfLeader does nothing until this replica is leader and has applied an entry of its term.
// It then starts the transaction coordinator, and serves the messages that arrived in the meantime.
func (t *transactionCoordinator) activateIfLeader() {
	if t.leader.canServe() {
		t.activateTransactions()
	}
	t.leader.serveWaitingIfLeader()
}

func (t *transactionCoordinator) activateTransactions() {
	if t.coordinator != nil {
		return
	}

	now := t.timeFromVoterClocks()
	if !now.Agreed {
		now.Millis = 0
	}

	cfg := t.leader.startParticipant(t.machine.OffsetCommitTransactions(), t.machine.Transactions())
	t.coordinator = transaction.NewCoordinator(t.machine.Transactions(), cfg, now.Millis)
	t.applyMemoryLimit()
}

// applyMemoryLimit leaves out the memory of the transactions that have committed offsets here. Those also
// grow with the number of transactional IDs.
func (t *transactionCoordinator) applyMemoryLimit() {
	share := t.memoryShare(capacity.TransactionalIDs)
	t.coordinator.SetMemory(max(share/4, share-t.machine.OffsetCommitTransactions().MemoryBytes()))
}

const transactionalIDExpiryCheckMillisMax = 60_000

func (t *transactionCoordinator) expireIDsIfDue(elapsedMillis int64) {
	settings := t.cfg.Expiry()
	t.coordinator.SetIDIdleMillis(settings.TransactionalIDMillis)
	if !t.expiryChecks.isDue(elapsedMillis, t.coordinator.IDIdleMillis(), transactionalIDExpiryCheckMillisMax) {
		return
	}

	if now := t.timeFromVoterClocks(); now.Agreed && !settings.MayBeStale {
		t.expiryChecks.isDone = !t.coordinator.ExpireIDs(now.Millis)
	}
}

// deactivate stops the transaction coordinator and participant roles when this replica's leadership
// ends. It fails the waiting requests with err.
func (t *transactionCoordinator) deactivate(err error) {
	if t.coordinator != nil {
		t.coordinator.Shutdown(err)
	}
	t.leader.deactivate(err)
	t.coordinator = nil
}

func (t *transactionCoordinator) serveTransactional(msg Request) {
	switch m := msg.(type) {
	case *TransactionalOffsetCommit:
		t.commitOffsets(m)
	case *TransactionRequest:
		t.coordinator.Serve(m.Request)
	case *TransactionMessage:
		t.leader.deliverToParticipant(m)
		t.deliverToCoordinator(m)
	default:
		failTransactionRequest(m, t.notLeaderError())
	}
}

func (*transactionCoordinator) encodeParticipantCommand(c *coordinatorv1.ParticipantCommand) (*Propose, error) {
	payload, err := proto.Marshal(&coordinatorv1.Command{Command: &coordinatorv1.Command_Participant{Participant: c}})
	return &Propose{Payload: payload}, err
}

// commitOffsets commits a consumer group's offsets as part of a transaction.
//
// It first waits until this Raft group has joined the transaction. Only then does it check that the
// consumer is a member of the consumer group. If it checked first, a rebalance during the wait
// could make the check stale.
func (t *transactionCoordinator) commitOffsets(m *TransactionalOffsetCommit) {
	if err := t.leader.participant.RejectDelayedRequest(m.Writer, m.Connection); err != nil {
		m.Request.Refuse(err)
		return
	}

	t.leader.traces.SaveProducerTrace(m.Writer, m.ProducerTrace)
	t.leader.participant.Admit(m.Writer, func(err error) {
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
func (t *transactionCoordinator) deliverToCoordinator(m *TransactionMessage) {
	c := t.coordinator
	deliver := func() {
		t.leader.traces.TraceBeginRequest(m.Message)
		c.Receive(m.From, m.Message)
	}
	if m.Message.GetBeginRequest() == nil || !t.groupCoordinator.mayHaveBeenDeposed() {
		deliver()
		return
	}

	resumedAt := t.groupCoordinator.processResumedAtMillis
	t.leader.ConfirmLeadership(func(err error) {
		// Deliver the message only if this replica is still the coordinator. Otherwise the message
		// is dropped, and the participant repeats its request.
		if err == nil && c == t.coordinator {
			t.groupCoordinator.onLeadershipConfirmed(resumedAt)
			deliver()
		}
	})
}

// advanceExpiryTimers advances the timers that expire transactions and transactional IDs. These
// timers keep running while the Raft group is quiesced (idle).
//
// The timeouts of waiting writes are not advanced here. The ticks may cover an idle period before a
// write arrived, and that time must not count against the write.
func (t *transactionCoordinator) advanceExpiryTimers(ticks int) {
	if ticks == 0 || !t.leader.canServe() {
		return
	}

	if t.coordinator != nil {
		t.coordinator.AdvanceClock(t.cfg.ticksToMillis(ticks))
		t.leader.traces.DropFinishedTransactions()
		t.expireIDsIfDue(t.cfg.ticksToMillis(ticks))
	}

	isDue := t.leader.advanceOrphanCheckTimer(ticks)
	if isDue {
		t.leader.checkOrphanedTransactions()
	}
}

// fillStatus sets the fields of s that describe transactions.
func (t *transactionCoordinator) fillStatus(s *Status) {
	if t.coordinator != nil {
		s.TransactionalIDs, s.OpenTransactions = t.coordinator.Stats()
	}
}

// hasPendingWork reports whether transactional work keeps the Raft group from quiescing. A
// transaction coordinator stays awake while a transaction is open, because the transaction's
// timeout needs ticks. A participant (a Raft group that the transaction writes to) may quiesce
// while the transaction is open.
func (t *transactionCoordinator) hasPendingWork() bool {
	return t.coordinator != nil && t.coordinator.NeedsTicks() || t.leader.hasPendingWork()
}
