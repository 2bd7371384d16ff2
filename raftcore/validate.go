package raftcore

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// messageValidator checks each message from the network before etcd/raft sees it.
type messageValidator struct {
	*coreState
	commitPiggybacker *commitIndexPiggybacker
	rpcAdapter        *raftPaperRPCAdapter
}

// validate returns the reason to reject the peer message m, or reasonNone (invariants 16 to 18 in
// docs/internals/invariants.md). It checks the sender, then the fields, then consistency with the
// local log.
//
// The sender comes first, because the log check can permanently disable (quarantine) the replica.
// An unknown peer must not be able to trigger that.
func (a *messageValidator) validate(from NodeID, m *raftpb.Message, st raft.BasicStatus) Reason {
	if m == nil {
		return ReasonNilMessageOrEntry
	}
	if r := a.validateSender(from, m); r != reasonNone {
		return r
	}
	if r := validateFields(m, st.GetTerm()); r != reasonNone {
		return r
	}
	if r := a.validateEntriesOrSnapshot(m); r != reasonNone {
		return r
	}
	return a.validateAgainstState(m, st)
}

// validateSender checks that m has a type that peers may send and is addressed to this replica. It
// also checks that the sending replica is hosted on the node that m arrived from.
//
// A response must come from a known member. A request may also come from a replica that only the
// cluster metadata lists, because this replica may have missed a membership change.
func (a *messageValidator) validateSender(from NodeID, m *raftpb.Message) Reason {
	response := false
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgSnap, raftpb.MsgTimeoutNow:
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		response = true
	default:
		return ReasonInvalidMessageType
	}

	sender := ReplicaID(m.GetFrom())
	if m.GetTo() != uint64(a.cfg.SelfID) {
		return ReasonWrongRecipient
	}
	if isReservedID(sender) || sender == a.cfg.SelfID {
		return ReasonInvalidSenderID
	}

	switch node, member := a.members[sender]; {
	case member && node == from:
		return reasonNone
	case member:
		return ReasonWrongSenderNode
	case response:
		return ReasonSenderNotMember
	case a.cfg.IsReplicaInMetadata != nil && a.cfg.IsReplicaInMetadata(sender, from):
		return reasonNone
	default:
		return ReasonWrongSenderNode
	}
}

// validateFields runs the checks that need no local state other than the current term.
func validateFields(m *raftpb.Message, term uint64) Reason {
	if m.GetTerm() == 0 || m.GetTerm() > termMax || m.GetTerm() > term && m.GetTerm()-term > termIncreaseMax {
		return ReasonInvalidTerm
	}
	if m.Vote != nil || len(m.Responses) > 0 {
		return ReasonUnexpectedField
	}
	if len(m.Entries) > 0 && m.GetType() != raftpb.MsgApp || m.Snapshot != nil && m.GetType() != raftpb.MsgSnap {
		return ReasonUnexpectedField
	}
	if !isMessageContextValid(m) {
		return ReasonInvalidContext
	}
	if m.GetIndex() > indexMax {
		return ReasonInvalidIndex
	}

	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgVote, raftpb.MsgPreVote:
		if (m.GetIndex() == 0) != (m.GetLogTerm() == 0) {
			return ReasonInvalidIndex
		}
		if m.GetLogTerm() > m.GetTerm() {
			return ReasonInvalidLogTerm
		}
	}

	if isVoteMessage(m.GetType()) {
		return validatePiggybackedCommit(m)
	}
	return reasonNone
}

func isMessageContextValid(m *raftpb.Message) bool {
	n := len(m.GetContext())
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		return n == 0 || n == readIndexContextBytes
	case raftpb.MsgVote:
		return n == 0 || string(m.GetContext()) == campaignTransferContext
	default:
		return n == 0
	}
}

// validateEntriesOrSnapshot checks the entries of an append or the snapshot of a snapshot message.
func (a *messageValidator) validateEntriesOrSnapshot(m *raftpb.Message) Reason {
	switch m.GetType() {
	case raftpb.MsgApp:
		return validateEntries(m, a.cfg.messageBytesMax())
	case raftpb.MsgSnap:
		return a.validateSnapshot(m)
	default:
		return reasonNone
	}
}

// validateEntries checks that the entries of m are within the size limits. It also checks that a
// leader in m's term could have them in its log: their indexes are contiguous, and their terms
// neither decrease nor exceed m's term.
func validateEntries(m *raftpb.Message, bytesMax int) Reason {
	if len(m.Entries) > entriesPerMessageMax {
		return ReasonEntriesTooLarge
	}

	index := m.GetIndex()
	term := max(m.GetLogTerm(), 1)
	bytes := 0
	for _, e := range m.Entries {
		if e == nil {
			return ReasonNilMessageOrEntry
		}

		index++
		if e.GetIndex() != index {
			return ReasonInvalidEntryIndex
		}
		if e.GetTerm() < term || e.GetTerm() > m.GetTerm() {
			return ReasonInvalidEntryTerm
		}

		term = e.GetTerm()
		if !isEntryWellFormed(e) {
			return ReasonInvalidEntryType
		}

		bytes += len(e.GetData())
		if bytes > bytesMax {
			return ReasonEntriesTooLarge
		}
	}

	return reasonNone
}

// isEntryWellFormed reports whether e has a known type and, if e is a membership change, whether it
// can be decoded. An undecodable change must never enter the log. It makes etcd/raft panic on the
// leader, and it is too late to reject it once it is committed.
func isEntryWellFormed(e *raftpb.Entry) bool {
	switch e.GetType() {
	case raftpb.EntryNormal:
		return true
	case raftpb.EntryConfChange:
		return proto.Unmarshal(e.GetData(), new(raftpb.ConfChange)) == nil
	case raftpb.EntryConfChangeV2:
		return proto.Unmarshal(e.GetData(), new(raftpb.ConfChangeV2)) == nil
	default:
		return false
	}
}

// validateSnapshot checks the metadata of the snapshot in m. If etcd/raft would install the
// snapshot, it also checks that the snapshot's data has been received.
func (a *messageValidator) validateSnapshot(m *raftpb.Message) Reason {
	if r := validateSnapshotMeta(m); r != reasonNone || !a.rpcAdapter.NeedsSnapshot(m) {
		return r
	}
	meta := m.GetSnapshot().GetMetadata()
	if a.cfg.IsSnapshotReceived == nil || !a.cfg.IsSnapshotReceived(Position{Index(meta.GetIndex()), meta.GetTerm()}) {
		return ReasonSnapshotNotReceived
	}
	return reasonNone
}

// validateSnapshotMeta checks the index, term and membership of the snapshot in m. It does not
// check whether the snapshot's data has been received.
func validateSnapshotMeta(m *raftpb.Message) Reason {
	meta := m.GetSnapshot().GetMetadata()
	at := Position{Index(meta.GetIndex()), meta.GetTerm()}
	if at.Index == 0 || at.Index > indexMax || at.Term == 0 || at.Term > m.GetTerm() ||
		len(m.GetSnapshot().GetData()) > 0 {
		return ReasonInvalidSnapshot
	}
	if !isConfStateValid(meta.GetConfState()) {
		return ReasonInvalidConfState
	}
	return reasonNone
}

// validateAgainstState checks the peer message m against this replica's term, leader and log. It
// lets a message from an older term pass, because etcd/raft rejects or drops such a message anyway.
// Only a message from the current term has its sender compared with the known leader.
func (a *messageValidator) validateAgainstState(m *raftpb.Message, st raft.BasicStatus) Reason {
	at := piggybackedCommitPosition(m)
	if isVoteMessage(m.GetType()) && at.Index > 0 && a.commitPiggybacker.conflictsWithAppliedEntries(at) {
		return ReasonConflictsWithCommitted
	}
	if m.GetTerm() < st.GetTerm() {
		return reasonNone
	}

	current := m.GetTerm() == st.GetTerm()
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if current && st.Lead != raft.None && st.Lead != m.GetFrom() {
			return ReasonTwoLeadersInTerm
		}
		return a.validateMessageFromLeader(m)
	case raftpb.MsgTimeoutNow:
		if !current || st.Lead != m.GetFrom() {
			return ReasonSenderNotLeader
		}
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		if current && st.RaftState == raft.StateLeader {
			return a.validateResponseToLeader(m)
		}
	}

	return reasonNone
}

// validateMessageFromLeader checks a message from a leader of the current or a later term. It
// rejects a message that contradicts a locally committed entry, because a real leader has all
// committed entries.
func (a *messageValidator) validateMessageFromLeader(m *raftpb.Message) Reason {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		// The commit index in a heartbeat never exceeds the last index that this replica has
		// fsynced and acknowledged. So if the local log ends before that index, the disk has lost
		// data. Quarantine (permanently disable) the replica. Merely lowering the commit index to
		// the end of the log would hide the loss.
		if Index(m.GetCommit()) > a.cachedLastIndex {
			return ReasonReplicaQuarantined
		}
		if Index(m.GetCommit()) > a.lastIndexLowerBound {
			return ReasonLogWritePending
		}
	case raftpb.MsgApp:
		// Reject a MsgApp that contradicts the applied entries: its previous entry is at or after
		// the last applied index, but has a lower term. etcd/raft would scan the whole log for an
		// entry that matches the sender's log.
		if Index(m.GetIndex()) >= a.lastApplied.Index && m.GetLogTerm() < a.lastApplied.Term {
			return ReasonConflictsWithCommitted
		}
	case raftpb.MsgSnap:
		meta := m.GetSnapshot().GetMetadata()
		if Index(meta.GetIndex()) >= a.lastApplied.Index && meta.GetTerm() < a.lastApplied.Term {
			return ReasonConflictsWithCommitted
		}
	}
	return reasonNone
}

// validateResponseToLeader checks that a response to this leader refers only to entries and
// ReadIndex rounds that the leader has sent.
func (a *messageValidator) validateResponseToLeader(m *raftpb.Message) Reason {
	if m.GetType() == raftpb.MsgHeartbeatResp {
		if len(m.GetContext()) > 0 && binary.LittleEndian.Uint64(m.GetContext()) > a.lastReadIndexSeq {
			return ReasonUnknownReadIndex
		}
		return reasonNone
	}

	if Index(m.GetIndex()) > a.lastIndexLowerBound || m.GetReject() && m.GetRejectHint() > m.GetIndex() {
		return ReasonAckBeyondLog
	}
	return reasonNone
}
