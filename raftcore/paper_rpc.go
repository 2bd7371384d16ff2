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
	from := req.GetHeader().GetFromReplica()
	to := req.GetHeader().GetToReplica()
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

	// Validate the whole request now, because trimCommittedEntries may remove its first entries.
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
// m. If m conflicts with a committed entry, trimCommittedEntries instead returns a different
// MsgApp, built so that etcd/raft rejects it.
func (c *raftPaperRPCAdapter) trimCommittedEntries(m *raftpb.Message, st raft.BasicStatus) (*raftpb.Message, error) {
	commit := uint64(c.cachedCommitIndex)
	commitTerm, err := c.cfg.Storage.Term(commit)
	if err != nil {
		return nil, rejectionErrorFor(ReasonLogWritePending)
	}

	differs := m.GetIndex() >= commit && m.GetLogTerm() < commitTerm ||
		!c.matchesCommittedEntry(m.GetIndex(), m.GetLogTerm(), commit)
	for len(m.Entries) > 0 && m.GetIndex() < commit && !differs {
		first := m.Entries[0]
		differs = !c.matchesCommittedEntry(first.GetIndex(), first.GetTerm(), commit)
		m.Index = first.Index
		m.LogTerm = first.Term
		m.Entries = m.Entries[1:]
	}

	if differs {
		return newAlwaysRejectedAppend(m, commit, commitTerm)
	}

	if m.GetIndex() < st.GetCommit() && (len(m.Entries) > 0 || m.GetIndex() > commit) {
		// m overlaps entries that were committed after the last call to Effects. Storage does not
		// hold those entries yet, so they cannot be compared with the entries in m.
		return nil, rejectionErrorFor(ReasonLogWritePending)
	}
	return m, nil
}

// matchesCommittedEntry reports whether a leader's entry with the given index and term is
// consistent with the local committed entries. It returns false only if the local entry at that
// index is committed and has a different term. An entry that has been truncated from the log counts
// as a match, because it was checked when it was appended.
func (c *raftPaperRPCAdapter) matchesCommittedEntry(index, term, commit uint64) bool {
	if index > commit {
		return true
	}
	own, err := c.cfg.Storage.Term(index)
	return err != nil || own == term
}

// newAlwaysRejectedAppend returns a MsgApp that can never match the local log. The caller steps it
// in place of m, a MsgApp that conflicts with committed entries. etcd/raft then persists m's term
// and responds with a rejection, as the Raft paper requires.
//
// commitTerm is the term of the last committed entry. If m's term is not higher than that, no real
// leader could have sent m, and the function returns an error.
func newAlwaysRejectedAppend(m *raftpb.Message, commit, commitTerm uint64) (*raftpb.Message, error) {
	if m.GetTerm() <= commitTerm {
		return nil, rejectionErrorFor(ReasonConflictsWithCommitted)
	}

	return newMessage(raftMessageFields{
		kind:    raftpb.MsgApp,
		from:    m.GetFrom(),
		to:      m.GetTo(),
		term:    m.GetTerm(),
		index:   commit,
		logTerm: commitTerm + 1,
	}), nil
}

// FromRequestVote converts req to an etcd/raft message. Any error is a *RejectionError.
func (c *raftPaperRPCAdapter) FromRequestVote(req *raftv1.RequestVoteRequest) (*raftpb.Message, error) {
	from := req.GetHeader().GetFromReplica()
	to := req.GetHeader().GetToReplica()
	if req.GetCandidateId() != from {
		return nil, rejectionErrorFor(ReasonSenderIDMismatch)
	}

	kind := raftpb.MsgVote
	if req.GetPreVote() {
		kind = raftpb.MsgPreVote
	}

	m := newMessage(raftMessageFields{
		kind:       kind,
		from:       from,
		to:         to,
		term:       req.GetTerm(),
		logTerm:    req.GetLastLogTerm(),
		index:      req.GetLastLogIndex(),
		commit:     req.GetCommitIndex(),
		rejectHint: req.GetCommitTerm(),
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

// ToAppendEntriesResponse builds the RPC response to req. m is the message that FromAppendEntries
// returned for req. resp is etcd/raft's response to m, or nil if there was none. Call it right
// after the call to Effects that returned resp. The caller fills in the response header.
func (c *raftPaperRPCAdapter) ToAppendEntriesResponse(
	req *raftv1.AppendEntriesRequest, m, resp *raftpb.Message,
) *raftv1.AppendEntriesResponse {
	if resp == nil {
		return &raftv1.AppendEntriesResponse{Term: c.rawNode.BasicStatus().GetTerm()}
	}

	a := &raftv1.AppendEntriesResponse{Term: resp.GetTerm()}
	if resp.GetTerm() != m.GetTerm() {
		// The request came from a stale leader. etcd/raft does not set Reject in that case. It only
		// responds with the current term and index 0.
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

// conflictHint returns the position from which a leader should retry after a rejected AppendEntries
// request, as in section 5.3 of the Raft paper. prev and prevTerm are the request's PrevLogIndex
// and PrevLogTerm.
//
//   - If the local log ends before index prev, the hint is the last index plus one, and term 0.
//   - Otherwise the hint is the term of the local entry at index prev, and the first index that has
//     this term.
//
// etcd/raft's own hint is designed for a different search algorithm. With that hint, a leader that
// follows the paper would back up only one entry per request.
func (c *raftPaperRPCAdapter) conflictHint(prev, prevTerm uint64) (index, term uint64) {
	last := uint64(c.cachedLastIndex)
	if prev > last {
		return last + 1, 0
	}

	own, errOwn := c.cfg.Storage.Term(prev)
	first, errFirst := c.cfg.Storage.FirstIndex()
	if errOwn != nil || errFirst != nil || own == prevTerm {
		// Return no conflict term, so that the leader backs up by one entry. There are two possible
		// causes. The entry at index prev may have been truncated from the log. Or that entry
		// matches the request, and a later, committed entry conflicts.
		return max(1, prev), 0
	}

	// Binary search for the first entry that has the same term as the entry at prev. Terms never
	// decrease along the log.
	lo := max(1, first-1)
	hi := prev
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

// ToRequestVoteResponse builds the RPC response to the vote or pre-vote request m. resp is
// etcd/raft's response to m, or nil if there was none. The caller fills in the response header.
//
// The term argument is this replica's current term. The RPC response uses it if resp is nil or
// grants a pre-vote. A granted pre-vote does not carry the current term, but the term that the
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
	return &raftv1.RequestVoteResponse{
		Term:        resp.GetTerm(),
		VoteGranted: granted,
		CommitIndex: uint64(at.Index),
		CommitTerm:  at.Term,
	}
}
