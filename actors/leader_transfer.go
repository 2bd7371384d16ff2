package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// leaderTransfer transfers leadership gracefully to another replica.
type leaderTransfer struct {
	*sharedState
	proposer *proposer
	traces   *traces

	transfer
}

// transfer is the state of a leadership transfer, which has two phases:
//
//  1. Wait up to half an election timeout for the proposals in the log to commit.
//  2. Call TransferLeader, and wait up to an election timeout for the new leader.
//
// New proposals are held meanwhile. They are proposed if the transfer fails, or rejected with a
// hint to the new leader if it succeeds. A graceful transfer therefore leaves no append with an
// unknown outcome.
type transfer struct {
	to                  raftcore.ReplicaID // the intended leader; 0 if no transfer is in progress
	term                uint64             // this leader's term
	raftTransferStarted bool               // TransferLeader was called
	ticksLeft           int                // ticks until the current phase times out
	replies             []TransferReply
}

func (t *transfer) busy() bool { return t.to != 0 }

func (h *leaderTransfer) beginTransfer(m *Transfer) {
	to, err := h.resolveTarget(m)
	if err != nil {
		FailRequest(m, err)
		return
	}
	if m.Reply != nil {
		h.transfer.replies = append(h.transfer.replies, m.Reply)
	}
	if h.busy() {
		return
	}
	h.transfer.to, h.transfer.term, h.transfer.ticksLeft = to, h.leaderTerm, h.cfg.ElectionTicks/2
	h.cfg.Counters.Transfers.Add(1)
	if h.cfg.Tracing.Tracer != nil {
		h.traces.startTransfer(to)
	}
}

// resolveTarget validates a Transfer and returns the replica that should become leader.
func (h *leaderTransfer) resolveTarget(m *Transfer) (raftcore.ReplicaID, error) {
	if h.failure != nil {
		return 0, ErrStopped
	}
	if h.leaderTerm == 0 || m.Term != 0 && m.Term != h.leaderTerm {
		return 0, h.notLeaderError()
	}
	to := m.Replica
	if to == 0 && m.To != 0 {
		for _, id := range h.state.ConfState.GetVoters() {
			if h.state.Members[raftcore.ReplicaID(id)] == m.To {
				to = raftcore.ReplicaID(id)
			}
		}
	} else if to == 0 {
		if to = h.transfer.to; to == 0 {
			to = h.pickSuccessor(m.AvoidNodes)
		}
	}
	switch {
	case to != 0 && h.transfer.to == to:
		return to, nil
	case to == 0:
		return 0, ErrNoSuccessor
	case h.busy():
		return 0, ErrTransferInProgress
	// Reject a transfer that cannot succeed, because it would block proposals until it timed out.
	case !h.core.CanTransferLeaderTo(to) || callNodePredicate(h.cfg.Silent, h.nodeOf(to)):
		return 0, ErrNoSuccessor
	}
	return to, nil
}

// pickSuccessor returns the best voter to transfer leadership to, excluding the nodes in avoid, or
// 0 if there is none. A node that has only just come back is busy catching up, so it is the last
// choice.
func (h *leaderTransfer) pickSuccessor(avoid []raftcore.NodeID) raftcore.ReplicaID {
	out := func(n raftcore.NodeID) bool {
		return slices.Contains(avoid, n) || callNodePredicate(h.cfg.Leaving, n) || callNodePredicate(h.cfg.Silent, n)
	}
	if to := h.core.Successor(func(n raftcore.NodeID) bool { return out(n) || callNodePredicate(h.cfg.Returned, n) }); to != 0 {
		return to
	}
	return h.core.Successor(out)
}

// callNodePredicate reports whether the optional predicate is set and true for n.
func callNodePredicate(pred func(raftcore.NodeID) bool, n raftcore.NodeID) bool {
	return pred != nil && pred(n)
}

func (h *leaderTransfer) advance(ticks int) {
	if h.busy() {
		h.transfer.ticksLeft -= ticks
	}
}

func (h *leaderTransfer) shutdown() { h.finish(0, ErrStopped) }

// advancePhase moves the transfer to its next phase, or finishes it.
func (h *leaderTransfer) advancePhase() {
	t := &h.transfer
	if !t.busy() {
		return
	}
	st := h.core.Status()
	switch {
	case st.Role == raftcore.Leader && st.Term == t.term && callNodePredicate(h.cfg.Silent, h.nodeOf(t.to)):
		h.core.AbortLeaderTransfer()
		h.finish(0, ErrNoSuccessor)
		return
	case st.Role == raftcore.Leader && st.Term == t.term:
		if !t.raftTransferStarted && (h.proposer.waiters.len() == 0 || t.ticksLeft <= 0) {
			if err := h.core.TransferLeader(t.to); err != nil {
				h.finish(0, ErrNoSuccessor)
				return
			}
			t.raftTransferStarted, t.ticksLeft = true, h.cfg.ElectionTicks
		}
	case st.Leader == t.to:
		h.finish(h.nodeOf(t.to), nil)
		return
	case st.Leader != 0 || !t.raftTransferStarted:
		h.finish(0, h.notLeaderError())
		return
	}
	if t.raftTransferStarted && t.ticksLeft <= 0 {
		h.finish(0, ErrTransferTimeout)
	}
}

// scheduleIfDrained schedules another loop iteration if the transfer was waiting for pending
// proposals and none is left. The transfer then proceeds without waiting for a tick.
func (h *leaderTransfer) scheduleIfDrained() {
	if h.busy() && !h.transfer.raftTransferStarted && h.proposer.waiters.len() == 0 {
		h.scheduleIteration()
	}
}

// finish ends the transfer and reports its result to the requesters.
func (h *leaderTransfer) finish(to raftcore.NodeID, err error) {
	t := h.transfer
	h.transfer = transfer{}
	h.traces.endTransfer(err)
	if t.busy() && err != nil {
		h.cfg.Counters.TransfersLost.Add(1)
	}
	for _, reply := range t.replies {
		reply.Transferred(to, err)
	}
}
