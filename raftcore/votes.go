package raftcore

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Vote requests and vote rejections carry a position that their sender knows to be committed. The
// package comment explains why this is needed and why it is safe.
//
// In a raftpb.Message the index is in Commit and the term in RejectHint, both of which etcd/raft
// ignores in votes. The sender uses its applied position, because Storage could return the term of
// an overwritten entry for an index that is committed but not yet stored.

func isVoteRequest(t raftpb.MessageType) bool { return t == raftpb.MsgVote || t == raftpb.MsgPreVote }

func isVoteResponse(t raftpb.MessageType) bool {
	return t == raftpb.MsgVoteResp || t == raftpb.MsgPreVoteResp
}

func isVote(t raftpb.MessageType) bool { return isVoteRequest(t) || isVoteResponse(t) }

// voteCommitPosition returns the committed position in a vote message, or the zero Position if it
// has none.
func voteCommitPosition(m *raftpb.Message) Position {
	return Position{Index(m.GetCommit()), m.GetRejectHint()}
}

// validateVoteCommit checks that the committed position in a vote message is well formed. Its term
// cannot exceed the message's term.
func validateVoteCommit(m *raftpb.Message) Reason {
	at := voteCommitPosition(m)
	switch {
	case at == Position{}:
		return reasonNone
	case isVoteResponse(m.GetType()) && !m.GetReject():
		return ReasonField
	case at.Index == 0 || at.Term == 0 || at.Index > indexMax:
		return ReasonIndex
	case at.Term > m.GetTerm():
		return ReasonLogTerm
	}
	return reasonNone
}

// voteCommitExchange sends and receives committed positions in vote messages.
type voteCommitExchange struct {
	*replica
}

// conflictsWithApplied reports whether at, a position that a peer claims is committed, contradicts
// the entries that this replica has applied.
func (b *voteCommitExchange) conflictsWithApplied(at Position) bool {
	if at.Index > b.lastApplied.Index {
		return at.Term < b.lastApplied.Term
	}
	own, err := b.cfg.Storage.Term(uint64(at.Index))
	return err == nil && own != at.Term // a compacted entry cannot be compared
}

// handleVoteCommit handles the committed position in a vote message after it was stepped. was is
// this replica's role before the step.
//
//   - From a request, the position is saved, and used only if this replica rejects the request (see
//     attachCommitted).
//   - From a rejection, the position is used if this replica was campaigning. Pre-vote rejections
//     count in any term, because a lagging voter rejects with its own term and a commit holds in
//     all terms.
func (b *voteCommitExchange) handleVoteCommit(m *raftpb.Message, was raft.StateType) {
	from := ReplicaID(m.GetFrom())
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if b.voteRequestCommits == nil {
			b.voteRequestCommits = make(map[ReplicaID]Position)
		}
		b.voteRequestCommits[from] = voteCommitPosition(m)
	case raftpb.MsgPreVoteResp:
		if was == raft.StatePreCandidate && m.GetReject() && b.isVoter(from) {
			b.learnCommitted(voteCommitPosition(m))
		}
	case raftpb.MsgVoteResp:
		if was == raft.StateCandidate && m.GetReject() && b.isVoter(from) && m.GetTerm() == b.rawNode.BasicStatus().GetTerm() {
			b.learnCommitted(voteCommitPosition(m))
		}
	}
}

// isVoter reports whether r is in the incoming or the outgoing voter set.
func (b *voteCommitExchange) isVoter(r ReplicaID) bool {
	return slices.Contains(b.confState.GetVoters(), uint64(r)) || slices.Contains(b.confState.GetVotersOutgoing(), uint64(r))
}

// attachCommitted adds this replica's last applied position to the outgoing vote requests and vote
// rejections in e. For each member whose request is rejected, it returns the committed position
// that the member sent.
func (b *voteCommitExchange) attachCommitted(e *Effects) (refused []Position) {
	for _, all := range [][]*raftpb.Message{e.Messages, e.Append.GetResponses()} {
		for _, m := range all {
			refuses := isVoteResponse(m.GetType()) && m.GetReject()
			if !refuses && !isVoteRequest(m.GetType()) {
				continue
			}
			m.Commit, m.RejectHint = new(uint64(b.lastApplied.Index)), new(b.lastApplied.Term)
			if _, member := b.members[ReplicaID(m.GetTo())]; refuses && member {
				refused = append(refused, b.voteRequestCommits[ReplicaID(m.GetTo())])
			}
		}
	}
	clear(b.voteRequestCommits)
	return refused
}

// learnCommitted advances the commit index to a position that a peer reported as committed. It does
// so only if the local log has that entry and the newly committed entries include a membership
// change; otherwise a campaign would be abandoned for no gain.
//
// The replica steps an empty append to itself in its current term. etcd/raft compares the entry and
// commits it if it matches, leaving term, vote and log unchanged. It also takes the sender for its
// leader, which ForgetLeader undoes immediately. A candidate becomes a follower, as it must,
// because its votes were counted under an obsolete membership.
func (b *voteCommitExchange) learnCommitted(at Position) {
	st := b.rawNode.BasicStatus()
	if st.RaftState == raft.StateLeader || uint64(at.Index) <= st.GetCommit() || at.Index > b.lastIndexFloor {
		return
	}
	own, err := b.cfg.Storage.Term(uint64(at.Index))
	if err != nil || own != at.Term || !b.hasConfChange(Index(st.GetCommit()), at.Index) {
		return
	}
	self := uint64(b.cfg.Self)
	err = b.rawNode.Step(newMessage(messageFields{
		kind: raftpb.MsgApp, from: self, to: self, term: st.GetTerm(), index: uint64(at.Index), logTerm: at.Term, commit: uint64(at.Index),
	}))
	if err == nil {
		err = b.rawNode.ForgetLeader()
	}
	if err != nil {
		// Unreachable: etcd/raft accepts both calls.
		panic("raftcore: cannot advance to the commit index that a peer sent in its vote message: " + err.Error())
	}
	if b.rawNode.BasicStatus().GetCommit() > st.GetCommit() {
		b.cfg.Counters.CommitsLearned.Add(1)
	}
}

// hasConfChange reports whether the entries in (after, last] include a membership change.
func (b *voteCommitExchange) hasConfChange(after, last Index) bool {
	for after = max(after, b.noConfChangeUpTo); after < last; after = b.noConfChangeUpTo {
		entries, err := b.cfg.Storage.Entries(uint64(after)+1, uint64(last)+1, b.cfg.AppendBytesMax)
		if err != nil || len(entries) == 0 {
			return false // the entries are unavailable; the next campaign retries
		}
		for _, e := range entries {
			if e.GetType() != raftpb.EntryNormal {
				return true
			}
		}
		b.noConfChangeUpTo = after + Index(len(entries))
	}
	return false
}
