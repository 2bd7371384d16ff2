package actors

import (
	"cmp"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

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

func (p *partitionKind) activateTransactions() {
	if p.transactions.participant == nil {
		p.transactions.startParticipant(p.machine.Transactions(), nil)
	}
}

func (p *partitionKind) serveTransactional(msg Request) {
	switch m := msg.(type) {
	case *Propose:
		p.transactions.admitTransactionalAppend(m)
	case *TransactionMessage:
		p.transactions.deliverToParticipant(m)
	default:
		m.Fail(p.notLeaderError())
	}
}

func (*partitionKind) encodeParticipantCommand(c *coordinatorv1.ParticipantCommand) (*Propose, error) {
	command, err := partition.EncodeTransactionCommand(c)
	return &Propose{Command: command}, err
}

func (p *partitionKind) checkOrphanedTransactionsIfDue(ticks int) {
	if ticks == 0 || !p.transactions.canServe() {
		return
	}

	isDue := p.transactions.advanceOrphanCheckTimer(ticks)
	if !isDue {
		return
	}

	if p.machine.Transactions().HasOpen() {
		p.activateTransactions()
	}
	p.transactions.checkOrphanedTransactions()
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
			m.Reply = tracedWriteReply{m.Reply, span.Set(trace.Number(trace.AttrBodyBytes, m.Size()))}
		}
		t.propose(m)
	})
}
