package actors

import (
	"slices"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// leaderTransfer transfers leadership gracefully to another replica.
type leaderTransfer struct {
	*sharedState
	proposer *proposer
	traces   *traces
	// handOverLocks queues the proposals that the next leader needs, and reports whether there are any.
	handOverLocks func() bool

	leaderTransferState
}

// leaderTransferState is the state of a leadership transfer, which has two phases:
//
//  1. Wait up to half an election timeout for the proposals in the log to commit.
//  2. Call TransferLeader, and wait up to an election timeout for the new leader.
//
// New proposals stay queued during the transfer. If the transfer fails, this leader proposes them.
// If the transfer succeeds, they are rejected with an error that names the new leader. Either way,
// no append has an unknown outcome.
type leaderTransferState struct {
	newLeader           raftcore.ReplicaID // the intended leader; 0 if no transfer is in progress
	term                uint64             // this leader's term
	raftTransferStarted bool               // phase 2: Raft's TransferLeader was called
	hasUnsentLocks      bool               // the log had no room for the locks of queues
	ticksUntilTimeout   int                // ticks until the current phase times out
	replies             []TransferReply
}

func (t *leaderTransferState) hasPendingWork() bool { return t.newLeader != 0 }

func (h *leaderTransfer) beginTransfer(m *TransferLeadership) {
	to, err := h.resolveNewLeader(m)
	if err != nil {
		m.Fail(err)
		return
	}
	if m.Reply != nil {
		h.leaderTransferState.replies = append(h.leaderTransferState.replies, m.Reply)
	}
	if h.hasPendingWork() {
		return
	}

	h.leaderTransferState.hasUnsentLocks = h.proposeLocks()
	h.leaderTransferState.newLeader = to
	h.leaderTransferState.term = h.leaderTerm
	h.leaderTransferState.ticksUntilTimeout = h.cfg.ElectionTicks / 2
	h.cfg.Counters.Transfers.Add(1)
	h.cfg.Counters.TransfersByReason[m.Reason].Add(1)
	h.cfg.Logger.Info("transferring leadership",
		"group", h.cfg.Group, "term", h.leaderTerm, "to_node", h.nodeOf(to), "reason", m.Reason.String())
	h.announceReason(m.Reason)
	if h.cfg.Tracing.Tracer != nil {
		h.traces.startLeaderTransferSpan(to)
	}
}

// proposeLocks proposes the locks of queues for the next leader. It reports whether the log has
// refused them because it has too many uncommitted bytes.
func (h *leaderTransfer) proposeLocks() (isRefused bool) {
	if !h.handOverLocks() {
		return false
	}

	p := h.proposer
	before := p.waiters.len()
	p.proposeQueuedNow()
	return p.waiters.len() == before && len(p.queuedProposals) == 0 && !p.disk.isStalled()
}

// announceReason lets the node of every voter show why the leader of this term changes.
func (h *leaderTransfer) announceReason(why leadership.Reason) {
	h.cfg.Status.RecordTransfer(h.leaderTerm, why)
	for _, n := range h.nodesOf(h.appliedState.ConfState.GetVoters()) {
		if n != h.cfg.Node {
			h.cfg.Sender.SendControl(n, &raftv1.Control{
				Kind:           raftv1.Control_KIND_TRANSFERRING,
				GroupId:        uint64(h.cfg.Group),
				Term:           h.leaderTerm,
				TransferReason: uint32(why),
			})
		}
	}
}

// resolveNewLeader validates a leadership transfer request and returns the replica that should
// become leader.
func (h *leaderTransfer) resolveNewLeader(m *TransferLeadership) (raftcore.ReplicaID, error) {
	if h.fatalErr != nil {
		return 0, ErrStopped
	}
	if h.leaderTerm == 0 || m.Term != 0 && m.Term != h.leaderTerm {
		return 0, h.notLeaderError()
	}

	to := m.ToReplica
	if to == 0 && m.ToNode != 0 {
		for _, id := range h.appliedState.ConfState.GetVoters() {
			if h.appliedState.Members[raftcore.ReplicaID(id)] == m.ToNode {
				to = raftcore.ReplicaID(id)
			}
		}
	} else if to == 0 {
		to = h.leaderTransferState.newLeader
		if to == 0 {
			to = h.pickSuccessor(m.AvoidNodes)
		}
	}

	switch {
	case to != 0 && h.leaderTransferState.newLeader == to:
		return to, nil
	case to == 0:
		return 0, ErrNoEligibleNewLeader
	case h.hasPendingWork():
		return 0, ErrTransferInProgress
	// Reject a transfer that cannot succeed, because it would block proposals until it timed out.
	case !h.raftCore.CanTransferLeaderTo(to) || isTrueForNode(h.cfg.Silent, h.nodeOf(to)):
		return 0, ErrNoEligibleNewLeader
	}

	return to, nil
}

// pickSuccessor returns the best voter to transfer leadership to, or 0 if there is none. It skips
// the nodes in avoid. A node that has just reconnected is the last choice, because it is busy
// catching up.
func (h *leaderTransfer) pickSuccessor(avoid []raftcore.NodeID) raftcore.ReplicaID {
	out := func(n raftcore.NodeID) bool {
		return slices.Contains(avoid, n) || isTrueForNode(h.cfg.Leaving, n) || isTrueForNode(h.cfg.Silent, n)
	}
	to := h.bestSuccessorExcept(func(n raftcore.NodeID) bool { return out(n) || isTrueForNode(h.cfg.Returned, n) })
	if to != 0 {
		return to
	}
	return h.bestSuccessorExcept(out)
}

func (h *leaderTransfer) bestSuccessorExcept(isExcluded func(raftcore.NodeID) bool) raftcore.ReplicaID {
	var nodes []raftcore.NodeID
	for _, id := range h.appliedState.ConfState.GetVoters() {
		replica := raftcore.ReplicaID(id)
		if n := h.nodeOf(replica); !isExcluded(n) && h.raftCore.CanTransferLeaderTo(replica) {
			nodes = append(nodes, n)
		}
	}

	if len(nodes) > 1 && h.cfg.BestSuccessors != nil {
		nodes = h.cfg.BestSuccessors(h.cfg.Group, nodes)
	}
	return h.raftCore.BestTransferTarget(func(n raftcore.NodeID) bool { return !slices.Contains(nodes, n) })
}

// isTrueForNode reports whether the optional predicate is set and true for n.
func isTrueForNode(pred func(raftcore.NodeID) bool, n raftcore.NodeID) bool {
	return pred != nil && pred(n)
}

func (h *leaderTransfer) advanceTicks(ticks int) {
	if h.hasPendingWork() {
		h.leaderTransferState.ticksUntilTimeout -= ticks
	}
}

func (h *leaderTransfer) shutdown() { h.finish(0, ErrStopped) }

// advancePhase moves the transfer to its next phase, or finishes it.
func (h *leaderTransfer) advancePhase() {
	t := &h.leaderTransferState
	if !t.hasPendingWork() {
		return
	}

	st := h.raftCore.Status()
	switch {
	case st.Role == raftcore.Leader && st.Term == t.term && isTrueForNode(h.cfg.Silent, h.nodeOf(t.newLeader)):
		h.raftCore.AbortLeaderTransfer()
		if t.raftTransferStarted {
			h.finish(0, ErrTransferAbandoned)
		} else {
			h.finish(0, ErrNoEligibleNewLeader)
		}
		return
	case st.Role == raftcore.Leader && st.Term == t.term:
		if t.hasUnsentLocks && !t.raftTransferStarted && h.proposer.waiters.len() == 0 {
			t.hasUnsentLocks = h.proposeLocks()
		}
		if !t.raftTransferStarted && (h.isLogSettled() || t.ticksUntilTimeout <= 0) {
			if err := h.raftCore.TransferLeader(t.newLeader); err != nil {
				h.finish(0, ErrNoEligibleNewLeader)
				return
			}
			t.raftTransferStarted = true
			t.ticksUntilTimeout = h.cfg.ElectionTicks
		}
	case st.Leader == t.newLeader:
		h.finish(h.nodeOf(t.newLeader), nil)
		return
	case st.Leader != 0 || !t.raftTransferStarted:
		h.finish(0, h.notLeaderError())
		return
	}

	if t.raftTransferStarted && t.ticksUntilTimeout <= 0 {
		// Raft drops proposals until its own timeout, but it may have received fewer ticks, and it
		// gets none once the Raft group has quiesced.
		h.raftCore.AbortLeaderTransfer()
		h.finish(0, ErrTransferTimeout)
	}
}

// isLogSettled reports whether everything that must precede the transfer is committed.
func (h *leaderTransfer) isLogSettled() bool {
	return h.proposer.waiters.len() == 0 && !h.leaderTransferState.hasUnsentLocks
}

// resumeIfProposalsCommitted schedules another loop iteration if a leadership transfer was
// waiting for proposals to commit, and all have. The transfer then continues without waiting for a
// tick.
func (h *leaderTransfer) resumeIfProposalsCommitted() {
	if h.hasPendingWork() && !h.leaderTransferState.raftTransferStarted && h.isLogSettled() {
		h.scheduleLoopIteration()
	}
}

// finish ends the transfer and reports its result to the requesters.
func (h *leaderTransfer) finish(to raftcore.NodeID, err error) {
	t := h.leaderTransferState
	h.leaderTransferState = leaderTransferState{}
	h.traces.endLeaderTransferSpan(err)
	if t.hasPendingWork() && err != nil {
		h.cfg.Counters.TransfersLost.Add(1)
		if h.leaderTerm == t.term {
			h.announceReason(leadership.ReasonUnknown)
		}
	}

	for _, reply := range t.replies {
		reply.OnTransferResult(to, err)
	}
}
