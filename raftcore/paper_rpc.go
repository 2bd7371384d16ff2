package raftcore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// This file converts the RPCs of the Raft paper (AppendEntries, RequestVote and InstallSnapshot) to
// etcd/raft messages and back. For each request, the caller must:
//
//  1. Pass the converted message to Step before any other message.
//  2. Use IsResponseToRequest to find etcd/raft's response in the next Effects.
//  3. Convert the response and send it once it is durable. If etcd/raft did not respond, convert a
//     nil response and send the result immediately.
//
// etcd/raft does not respond to a candidate with a stale term, or to any candidate during a
// leader's lease.

// raftPaperRPCAdapter converts the RPCs of the Raft paper to etcd/raft messages, and converts the
// responses back.
type raftPaperRPCAdapter struct {
	*coreState
	validator *messageValidator
}

// FromAppendEntries converts req to an etcd/raft message. Any error is a *RejectionError.
//
// If req has entries that this replica has already committed, FromAppendEntries compares them with
// the local log and removes them from the message. etcd/raft would not compare them. It would
// respond with its commit index, which the leader could mistake for an acknowledgement of
// conflicting entries.
func (c *raftPaperRPCAdapter) FromAppendEntries(req *raftv1.AppendEntriesRequest) (*raftpb.Message, error) {
	from, to := req.GetHeader().GetFromReplica(), req.GetHeader().GetToReplica()
	if req.GetLeaderId() != from {
		return nil, rejectionErrorFor(ReasonSenderIDMismatch)
	}
	m := newMessage(raftMessageFields{
		kind: raftpb.MsgApp, from: from, to: to, term: req.GetTerm(),
		logTerm: req.GetPrevLogTerm(), index: req.GetPrevLogIndex(), commit: req.GetLeaderCommit(),
	})
	for i, e := range req.GetEntries() {
		index := req.GetPrevLogIndex() + 1 + uint64(i)
		if e == nil {
			return nil, rejectionErrorFor(ReasonNilMessageOrEntry)
		}
		if e.GetIndex() != 0 && e.GetIndex() != index {
			return nil, rejectionErrorFor(ReasonInvalidEntryIndex)
		}
		m.Entries = append(m.Entries, newEntry(index, e))
	}
	// Validate the whole request before its committed prefix is removed.
	st := c.rawNode.BasicStatus()
	if r := validateFields(m, st.GetTerm()); r != reasonNone {
		return nil, rejectionErrorFor(r)
	}
	if r := validateEntries(m, c.cfg.messageBytesMax()); r != reasonNone {
		return nil, rejectionErrorFor(r)
	}
	if m.GetTerm() < st.GetTerm() {
		// Stale term: etcd/raft responds with the current term and ignores the entries.
		return m, nil
	}
	return c.trimCommittedEntries(m, st)
}

// trimCommittedEntries removes the entries that this replica has already committed from the MsgApp
// m. If they conflict with the local log, it instead returns a substitute message that etcd/raft
// will reject.
func (c *raftPaperRPCAdapter) trimCommittedEntries(m *raftpb.Message, st raft.BasicStatus) (*raftpb.Message, error) {
	commit := uint64(c.commitIndexAsOfEffects)
	commitTerm, err := c.cfg.Storage.Term(commit)
	if err != nil {
		return nil, rejectionErrorFor(ReasonLogWritePending)
	}
	differs := m.GetIndex() >= commit && m.GetLogTerm() < commitTerm || !c.matchesCommittedEntry(m.GetIndex(), m.GetLogTerm(), commit)
	for len(m.Entries) > 0 && m.GetIndex() < commit && !differs {
		first := m.Entries[0]
		differs = !c.matchesCommittedEntry(first.GetIndex(), first.GetTerm(), commit)
		m.Index, m.LogTerm, m.Entries = first.Index, first.Term, m.Entries[1:]
	}
	if differs {
		return newAlwaysRejectedAppend(m, commit, commitTerm)
	}
	if m.GetIndex() < st.GetCommit() && (len(m.Entries) > 0 || m.GetIndex() > commit) {
		// Entries were committed after the last call to Effects. Storage does not hold them yet, so
		// m cannot be compared with them.
		return nil, rejectionErrorFor(ReasonLogWritePending)
	}
	return m, nil
}

// matchesCommittedEntry returns false only if the local entry at index is committed and has a
// different term. An entry that has been truncated from the log counts as a match, because it was
// checked when it was appended.
func (c *raftPaperRPCAdapter) matchesCommittedEntry(index, term, commit uint64) bool {
	if index > commit {
		return true
	}
	own, err := c.cfg.Storage.Term(index)
	return err != nil || own == term
}

// newAlwaysRejectedAppend returns a MsgApp that can never match the local log. It substitutes for
// m, which conflicts with committed entries. When etcd/raft receives the substitute, it persists
// m's term and responds with a rejection, as the Raft paper requires.
//
// It returns an error if m's term is at most commitTerm, because no real leader could have sent m.
func newAlwaysRejectedAppend(m *raftpb.Message, commit, commitTerm uint64) (*raftpb.Message, error) {
	if m.GetTerm() <= commitTerm {
		return nil, rejectionErrorFor(ReasonConflictsWithCommitted)
	}
	return newMessage(raftMessageFields{
		kind: raftpb.MsgApp, from: m.GetFrom(), to: m.GetTo(), term: m.GetTerm(), index: commit, logTerm: commitTerm + 1,
	}), nil
}

// FromRequestVote converts req to an etcd/raft message. Any error is a *RejectionError.
func (c *raftPaperRPCAdapter) FromRequestVote(req *raftv1.RequestVoteRequest) (*raftpb.Message, error) {
	from, to := req.GetHeader().GetFromReplica(), req.GetHeader().GetToReplica()
	if req.GetCandidateId() != from {
		return nil, rejectionErrorFor(ReasonSenderIDMismatch)
	}
	kind := raftpb.MsgVote
	if req.GetPreVote() {
		kind = raftpb.MsgPreVote
	}
	m := newMessage(raftMessageFields{
		kind: kind, from: from, to: to, term: req.GetTerm(), logTerm: req.GetLastLogTerm(), index: req.GetLastLogIndex(),
		commit: req.GetCommitIndex(), rejectHint: req.GetCommitTerm(),
	})
	if req.GetLeadershipTransfer() {
		m.Context = []byte(campaignTransferContext)
	}
	if r := validateFields(m, c.rawNode.BasicStatus().GetTerm()); r != reasonNone {
		return nil, rejectionErrorFor(r)
	}
	return m, nil
}

// IsResponseToRequest reports whether resp is etcd/raft's response to m.
func IsResponseToRequest(m, resp *raftpb.Message) bool {
	if resp.GetTo() != m.GetFrom() {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgSnap:
		return resp.GetType() == raftpb.MsgAppResp
	case raftpb.MsgVote:
		return resp.GetType() == raftpb.MsgVoteResp
	case raftpb.MsgPreVote:
		return resp.GetType() == raftpb.MsgPreVoteResp
	default:
		return false
	}
}

// ToAppendEntriesResponse builds the RPC response to req from the converted message m and
// etcd/raft's response resp, which may be nil. Call it right after the Effects that contain resp.
// The caller fills in the header.
func (c *raftPaperRPCAdapter) ToAppendEntriesResponse(req *raftv1.AppendEntriesRequest, m, resp *raftpb.Message) *raftv1.AppendEntriesResponse {
	if resp == nil {
		return &raftv1.AppendEntriesResponse{Term: c.rawNode.BasicStatus().GetTerm()}
	}
	a := &raftv1.AppendEntriesResponse{Term: resp.GetTerm()}
	if resp.GetTerm() != m.GetTerm() {
		// etcd/raft responds to a stale leader with the current term, index 0 and Reject unset.
		return a
	}
	prev := req.GetPrevLogIndex()
	if !resp.GetReject() {
		a.Success = resp.GetIndex() >= prev+uint64(len(req.GetEntries()))
		if !a.Success {
			a.ConflictIndex = min(resp.GetIndex()+1, prev)
		}
		return a
	}
	a.ConflictIndex, a.ConflictTerm = c.conflictHint(prev, req.GetPrevLogTerm())
	return a
}

// conflictHint returns the hint for a rejected AppendEntries request, as in section 5.3 of the Raft
// paper. The hint is the first index and the term of the local entries that have the same term as
// the entry at index prev. If the log ends before prev, the hint is the last index plus one, and
// term 0.
//
// etcd/raft's own hint is meant for a different search. With that hint, a leader that follows the
// paper would back up only one entry per request.
func (c *raftPaperRPCAdapter) conflictHint(prev, prevTerm uint64) (index, term uint64) {
	last := uint64(c.lastIndexAsOfEffects)
	if prev > last {
		return last + 1, 0
	}
	own, errOwn := c.cfg.Storage.Term(prev)
	first, errFirst := c.cfg.Storage.FirstIndex()
	if errOwn != nil || errFirst != nil || own == prevTerm {
		// No useful hint exists. Either the entry at prev was truncated from the log, or it matches
		// and the conflict is with a later committed entry.
		return max(1, prev), 0
	}
	// Binary search for the first entry that has the same term as the entry at prev. Terms never
	// decrease along the log.
	lo, hi := max(1, first-1), prev
	for lo < hi {
		mid := lo + (hi-lo)/2
		t, err := c.cfg.Storage.Term(mid)
		if err != nil {
			return prev, 0
		}
		if t < own {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return hi, own
}

// ToRequestVoteResponse builds the RPC response to a vote or pre-vote request m from etcd/raft's
// response resp, which may be nil. The caller fills in the header.
//
// term is this replica's current term. The RPC response carries term if resp is nil. It also
// carries term if resp grants a pre-vote, because the term in resp is then the one that the
// candidate intends to start.
func ToRequestVoteResponse(m, resp *raftpb.Message, term uint64) *raftv1.RequestVoteResponse {
	if resp == nil {
		return &raftv1.RequestVoteResponse{Term: term}
	}
	granted := !resp.GetReject() && resp.GetTerm() == m.GetTerm()
	if granted && m.GetType() == raftpb.MsgPreVote {
		return &raftv1.RequestVoteResponse{Term: term, VoteGranted: true}
	}
	at := piggybackedCommitPosition(resp)
	return &raftv1.RequestVoteResponse{Term: resp.GetTerm(), VoteGranted: granted, CommitIndex: uint64(at.Index), CommitTerm: at.Term}
}
