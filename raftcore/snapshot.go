package raftcore

import (
	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// FromInstallSnapshot converts req, one chunk of a snapshot transfer, to the MsgSnap for the whole
// snapshot. It runs the same validation as Step, but does not require the snapshot's data to have
// arrived. Any error is ErrReplicaQuarantined or a *RejectionError, and has already been added to
// Config.Counters.
//
// An outdated snapshot is not an error. If its term is stale or this replica does not need it, Step
// responds to the MsgSnap without using the data.
func (c *raftPaperRPCAdapter) FromInstallSnapshot(
	from NodeID, req *raftv1.InstallSnapshotRequest,
) (*raftpb.Message, error) {
	if c.quarantinedForLogLoss {
		c.cfg.Counters.Refuse(ReasonReplicaQuarantined)
		return nil, ErrReplicaQuarantined
	}

	h := req.GetHeader()
	m := newMessage(raftMessageFields{
		kind: raftpb.MsgSnap,
		from: h.GetFromReplica(),
		to:   h.GetToReplica(),
		term: req.GetTerm(),
	})

	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index:     new(req.GetLastIncludedIndex()),
		Term:      new(req.GetLastIncludedTerm()),
		ConfState: fromConfState(req.GetConfState()),
	}}

	if r := c.validateInstallSnapshot(from, req.GetLeaderId(), m); r != reasonNone {
		c.cfg.Counters.Refuse(r)
		return nil, rejectionErrorFor(r)
	}
	return m, nil
}

func (c *raftPaperRPCAdapter) validateInstallSnapshot(from NodeID, leader uint64, m *raftpb.Message) Reason {
	if leader != m.GetFrom() {
		return ReasonSenderIDMismatch
	}

	st := c.rawNode.BasicStatus()
	if r := c.validator.validateSender(from, m); r != reasonNone {
		return r
	}
	if r := validateFields(m, st.GetTerm()); r != reasonNone {
		return r
	}
	if r := validateSnapshotMeta(m); r != reasonNone {
		return r
	}
	return c.validator.validateAgainstState(m, st)
}

// NeedsSnapshot reports whether Step may replace the log with the snapshot in m. It returns false
// if m is from an older term or the snapshot's index is already committed here.
func (c *raftPaperRPCAdapter) NeedsSnapshot(m *raftpb.Message) bool {
	st := c.rawNode.BasicStatus()
	return m.GetTerm() >= st.GetTerm() && m.GetSnapshot().GetMetadata().GetIndex() > st.GetCommit()
}

// ToInstallSnapshotResponse builds the RPC response to the snapshot message m. resp is etcd/raft's
// response to m, or nil if there was none. In that case the RPC response carries only the term
// argument, which is this replica's current term. The caller fills in the response header.
func ToInstallSnapshotResponse(m, resp *raftpb.Message, term uint64) *raftv1.InstallSnapshotResponse {
	if resp == nil {
		return &raftv1.InstallSnapshotResponse{Term: term}
	}
	// Compare the terms to detect a stale leader. etcd/raft does not set Reject in that case. It
	// only responds with the current term and index 0.
	has := resp.GetTerm() == m.GetTerm() && resp.GetIndex() >= m.GetSnapshot().GetMetadata().GetIndex()
	return &raftv1.InstallSnapshotResponse{Term: resp.GetTerm(), Success: has, MatchIndex: resp.GetIndex()}
}

// FromInstallSnapshotResponse converts a successful InstallSnapshot response to the MsgAppResp that
// the leader's etcd/raft is waiting for.
func FromInstallSnapshotResponse(from, to ReplicaID, a *raftv1.InstallSnapshotResponse) *raftpb.Message {
	return newMessage(raftMessageFields{
		kind:  raftpb.MsgAppResp,
		from:  uint64(from),
		to:    uint64(to),
		term:  a.GetTerm(),
		index: a.GetMatchIndex(),
	})
}
