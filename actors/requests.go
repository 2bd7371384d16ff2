package actors

import "github.com/multiraftd/multiraftd/raftcore/coordinator"

// Request is a message to a replica that the sender may wait for, or that only some kinds of replica
// handle. The replica dispatches it through this interface, so it cannot serve a request that is
// unable to fail.
type Request interface {
	// Fail completes the request with err, instead of serving it. It may run on any goroutine.
	Fail(err error)

	wakeMode() wakeMode
	// deliver serves, queues or fails the request, on the replica's goroutine.
	deliver(*Replica)
}

// FailRequest fails a request that cannot be delivered to a running replica. It ignores other
// messages.
func FailRequest(msg any, err error) {
	if request, ok := msg.(Request); ok {
		request.Fail(err)
	}
}

var _ Request = (*Propose)(nil)

// Fail implements Request.
func (m *Propose) Fail(err error) {
	m.MailboxSpan.Fail(err)
	m.MailboxSpan.End()
	m.Reply.OnProposalResult(ProposeResult{Err: err})
}

func (*Propose) wakeMode() wakeMode { return wakesUntilServed }

func (m *Propose) deliver(r *Replica) {
	if m.MailboxSpan != nil {
		r.traces.startProposeSpan(m)
	}
	if err := r.kind.prepareProposal(m); err != nil {
		m.reject(err)
		return
	}

	if m.Transaction != nil {
		r.kind.receiveTransactional(m)
		return
	}
	r.propose(m)
}

var _ Request = (*InboundMessages)(nil)

// Fail implements Request.
func (m *InboundMessages) Fail(error) { m.notifyProcessed() }

func (*InboundMessages) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *InboundMessages) deliver(r *Replica) { r.stepInboundMessages(m) }

var _ Request = (*RaftRPC)(nil)

// Fail implements Request.
func (m *RaftRPC) Fail(err error) { m.Reply.OnRPCResponse(RaftRPCResponse{Err: err}) }

func (*RaftRPC) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *RaftRPC) deliver(r *Replica) { r.raftRPCs.queuedRPCs = append(r.raftRPCs.queuedRPCs, m) }

var _ Request = (*ReadEndOffset)(nil)

// Fail implements Request.
func (m *ReadEndOffset) Fail(err error) { m.Reply.OnEndOffset(0, 0, 0, err) }

func (*ReadEndOffset) wakeMode() wakeMode { return wakesUntilServed }

func (m *ReadEndOffset) deliver(r *Replica) { r.readIndex(m.Reply) }

var _ Request = (*WaitReadableRequest)(nil)

// Fail implements Request.
func (m *WaitReadableRequest) Fail(err error) { m.Reply <- err }

func (*WaitReadableRequest) wakeMode() wakeMode { return staysQuiesced }

func (m *WaitReadableRequest) deliver(r *Replica) { r.waitReadable(*m) }

var _ Request = (*TransferLeadership)(nil)

// Fail implements Request.
func (m *TransferLeadership) Fail(err error) {
	if m.Reply != nil {
		m.Reply.OnTransferResult(0, err)
	}
}

func (*TransferLeadership) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *TransferLeadership) deliver(r *Replica) {
	if r.coordinator != nil && r.coordinator.groups.blocksLeaderTransfer(m) {
		m.Fail(coordinator.ErrRebalancing)
		return
	}
	r.leaderTransfer.beginTransfer(m)
}
