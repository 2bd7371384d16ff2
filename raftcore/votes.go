package raftcore

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Vote requests and vote rejections carry the index and term of an entry that the sender knows to
// be committed. A replica can thus learn that a membership change is committed while there is no
// leader. The package comment explains why this is needed and why it is safe.
//
// In a raftpb.Message, Commit holds the index and RejectHint holds the term. etcd/raft ignores both
// fields in vote messages.
//
// The sender uses its last applied entry, not its last committed entry. A committed entry may not
// be in Storage yet, and Storage could then return the term of an overwritten entry.

func isVoteRequest(t raftpb.MessageType) bool { return t == raftpb.MsgVote || t == raftpb.MsgPreVote }

func isVoteResponse(t raftpb.MessageType) bool {
	return t == raftpb.MsgVoteResp || t == raftpb.MsgPreVoteResp
}

func isVoteMessage(t raftpb.MessageType) bool { return isVoteRequest(t) || isVoteResponse(t) }

// piggybackedCommitPosition returns the index and term that the sender of a vote message reports as
// committed. It returns the zero Position if the message has none.
func piggybackedCommitPosition(m *raftpb.Message) Position {
	return Position{Index(m.GetCommit()), m.GetRejectHint()}
}

// validatePiggybackedCommit checks the index and term that the sender of a vote message reports as
// committed. That term cannot exceed the message's term.
func validatePiggybackedCommit(m *raftpb.Message) Reason {
	at := piggybackedCommitPosition(m)
	switch {
	case at == Position{}:
		return reasonNone
	case isVoteResponse(m.GetType()) && !m.GetReject():
		return ReasonUnexpectedField
	case at.Index == 0 || at.Term == 0 || at.Index > indexMax:
		return ReasonInvalidIndex
	case at.Term > m.GetTerm():
		return ReasonInvalidLogTerm
	}
	return reasonNone
}

// commitIndexPiggybacker adds this replica's commit index to vote messages, and adopts the commit
// index that peers send in theirs. A replica thus learns that a membership change is committed even
// if there is no leader.
type commitIndexPiggybacker struct {
	*coreState
}

// conflictsWithAppliedEntries reports whether the given position contradicts the entries that this
// replica has applied. The position is one that a peer claims is committed.
func (b *commitIndexPiggybacker) conflictsWithAppliedEntries(at Position) bool {
	if at.Index > b.lastApplied.Index {
		return at.Term < b.lastApplied.Term
	}
	own, err := b.cfg.Storage.Term(uint64(at.Index))
	// An entry that was truncated from the log cannot be compared.
	return err == nil && own != at.Term
}

// handlePiggybackedCommit handles the commit index and term that the sender attached to the vote
// message m. Call it after passing m to etcd/raft.
//
//   - If m is a vote request, it saves the index and term. The replica adopts them later, and only
//     if it rejects the request (see piggybackCommitOnVotes).
//   - If m rejects this replica's campaign, it tries to adopt them immediately.
//
// A pre-vote rejection counts even if it has an older term, as one from a lagging voter does. An
// entry that was committed in an older term is still committed.
func (b *commitIndexPiggybacker) handlePiggybackedCommit(m *raftpb.Message, roleBeforeStep raft.StateType) {
	from := ReplicaID(m.GetFrom())
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if b.commitPositionByCandidate == nil {
			b.commitPositionByCandidate = make(map[ReplicaID]Position)
		}
		b.commitPositionByCandidate[from] = piggybackedCommitPosition(m)
	case raftpb.MsgPreVoteResp:
		if roleBeforeStep == raft.StatePreCandidate && m.GetReject() && b.isVoter(from) {
			b.advanceCommitFromPeer(piggybackedCommitPosition(m))
		}
	case raftpb.MsgVoteResp:
		if roleBeforeStep == raft.StateCandidate && m.GetReject() && b.isVoter(from) &&
			m.GetTerm() == b.rawNode.BasicStatus().GetTerm() {
			b.advanceCommitFromPeer(piggybackedCommitPosition(m))
		}
	}
}

// isVoter reports whether r is in the incoming or the outgoing voter set.
func (b *commitIndexPiggybacker) isVoter(r ReplicaID) bool {
	return slices.Contains(b.confState.GetVoters(), uint64(r)) ||
		slices.Contains(b.confState.GetVotersOutgoing(), uint64(r))
}

// piggybackCommitOnVotes attaches this replica's last applied index and term to the outgoing vote
// requests and vote rejections in e. The receivers thus learn that this entry is committed.
//
// It returns the committed positions that the rejected candidates sent in their own vote requests.
// Candidates that are not members are left out.
func (b *commitIndexPiggybacker) piggybackCommitOnVotes(e *Effects) (candidateCommits []Position) {
	for _, all := range [][]*raftpb.Message{e.Messages, e.StorageAppend.GetResponses()} {
		for _, m := range all {
			refuses := isVoteResponse(m.GetType()) && m.GetReject()
			if !refuses && !isVoteRequest(m.GetType()) {
				continue
			}

			m.Commit = new(uint64(b.lastApplied.Index))
			m.RejectHint = new(b.lastApplied.Term)
			if _, member := b.members[ReplicaID(m.GetTo())]; refuses && member {
				candidateCommits = append(candidateCommits, b.commitPositionByCandidate[ReplicaID(m.GetTo())])
			}
		}
	}

	clear(b.commitPositionByCandidate)
	return candidateCommits
}

// advanceCommitFromPeer advances the commit index to a position that a peer reported as committed.
// It does so only if the local log contains that entry, and the newly committed entries include a
// membership change. Without such a change, advancing has no benefit and would abort a running
// campaign.
//
// etcd/raft has no call that sets the commit index, so the replica sends itself an empty MsgApp in
// its current term. That has these effects:
//
//   - etcd/raft commits the entry if it matches. Term, vote and log stay unchanged.
//   - etcd/raft records the sender as the leader. ForgetLeader undoes that immediately.
//   - A candidate becomes a follower. That is required, because its votes were counted under an
//     obsolete membership.
func (b *commitIndexPiggybacker) advanceCommitFromPeer(at Position) {
	st := b.rawNode.BasicStatus()
	if st.RaftState == raft.StateLeader || uint64(at.Index) <= st.GetCommit() || at.Index > b.lastIndexLowerBound {
		return
	}

	own, err := b.cfg.Storage.Term(uint64(at.Index))
	if err != nil || own != at.Term || !b.hasConfChangeBetween(Index(st.GetCommit()), at.Index) {
		return
	}

	self := uint64(b.cfg.SelfID)
	err = b.rawNode.Step(newMessage(raftMessageFields{
		kind:    raftpb.MsgApp,
		from:    self,
		to:      self,
		term:    st.GetTerm(),
		index:   uint64(at.Index),
		logTerm: at.Term,
		commit:  uint64(at.Index),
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

// hasConfChangeBetween reports whether the entries in (after, last] include a membership change.
func (b *commitIndexPiggybacker) hasConfChangeBetween(after, last Index) bool {
	for after = max(after, b.noConfChangeUpToIndex); after < last; after = b.noConfChangeUpToIndex {
		entries, err := b.cfg.Storage.Entries(uint64(after)+1, uint64(last)+1, b.cfg.AppendBytesMax)
		if err != nil || len(entries) == 0 {
			return false // the entries cannot be read now; a later vote message repeats the scan
		}

		for _, e := range entries {
			if e.GetType() != raftpb.EntryNormal {
				return true
			}
		}
		b.noConfChangeUpToIndex = after + Index(len(entries))
	}
	return false
}
