package raftcore

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// newNetworkWithUncommittedChange creates a Raft group with voters 1 to 3 and learner 4, and starts
// only replica 1, in the given role. Replica 1 starts in term 3 with commit index 2. Its log also
// has two uncommitted entries: a membership change at index 3 (term 2) and a normal entry at index
// 4 (term 3).
func newNetworkWithUncommittedChange(t *testing.T, role Role) *testNetwork {
	n := newTestNetwork(t, 4)
	node := n.nodes[1]
	n.membershipHistory[0].conf = &raftpb.ConfState{
		Voters:    []uint64{1, 2, 3},
		Learners:  []uint64{4},
		AutoLeave: new(false),
	}

	node.durableLog.conf = n.membershipHistory[0].conf
	change := newConfChangeEntry(t, parseConfChange(t, "v4", nil))
	node.durableLog.entries = []*raftpb.Entry{entryAt(2, 2), change, entryAt(4, 3)}
	node.durableLog.hardState = &raftpb.HardState{Term: new(uint64(3)), Vote: new(uint64(2)), Commit: new(uint64(2))}
	n.adjustConfig = func(c *Config) {
		c.IsReplicaInMetadata = func(r ReplicaID, _ NodeID) bool { return r == 9 }
	}
	n.startReplica(1)
	n.runUntilIdle() // applies entry 2

	if role != Follower {
		if err := n.core(1).Campaign(); err != nil {
			t.Fatal(err)
		}
		n.runUntilIdle()
	}

	if role == Candidate || role == Leader {
		grantVote(t, n, raftpb.MsgPreVoteResp)
	}
	if role == Leader {
		grantVote(t, n, raftpb.MsgVoteResp)
	}
	if got := n.core(1).Status().Role; got != role {
		t.Fatalf("role of replica 1 after setup = %v, want %v", got, role)
	}
	return n
}

func grantVote(t *testing.T, n *testNetwork, kind raftpb.MessageType) {
	if err := n.core(1).Step(3, newMessage(raftMessageFields{kind: kind, from: 3, to: 1, term: 4})); err != nil {
		t.Fatal(err)
	}
	n.runUntilIdle()
}

// voteWithPiggybackedCommit builds a vote request or rejection addressed to replica 1. The message
// reports that the entry at the given index, with term entryTerm, is committed.
func voteWithPiggybackedCommit(kind raftpb.MessageType, from, term, index, entryTerm uint64) raftMessageFields {
	s := raftMessageFields{
		kind:       kind,
		from:       from,
		to:         1,
		term:       term,
		commit:     index,
		rejectHint: entryTerm,
		reject:     isVoteResponse(kind),
	}
	if !s.reject {
		s.index = 1
		s.logTerm = 1
	}
	return s
}

func TestPiggybackedCommitRequiresMatchingEntry(t *testing.T) {
	with := func(s raftMessageFields, f func(*raftMessageFields)) raftMessageFields {
		f(&s)
		return s
	}

	for _, row := range []struct {
		name string
		role Role
		m    raftMessageFields
		want Index // commit index after stepping m
		why  Reason
	}{
		{"the change itself",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 3, 2), 3, reasonNone},
		{"all of the log", PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 4, 3), 4, reasonNone},
		{"by a voter of an earlier term",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 2, 3, 2), 3, reasonNone},
		{"by a voter of a later term",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 5, 3, 2), 3, reasonNone},
		{"by a voter in the real election",
			Candidate, voteWithPiggybackedCommit(raftpb.MsgVoteResp, 2, 4, 4, 3), 4, reasonNone},
		{"in another term than here",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 3, 3), 2, reasonNone},
		{"in an earlier term than here",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 4, 2), 2, reasonNone},
		{"beyond the log", PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 5, 3), 2, reasonNone},
		{"what is known", PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 2, 2), 2, reasonNone},
		{"nothing", PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 0, 0), 2, reasonNone},
		{"by a learner, who was not asked",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 4, 3, 4, 3), 2, reasonNone},
		{"in an election that is over",
			Candidate, voteWithPiggybackedCommit(raftpb.MsgVoteResp, 2, 3, 4, 3), 2, reasonNone},
		{"in an election that has not begun",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgVoteResp, 2, 3, 4, 3), 2, reasonNone},
		{"to one who has not asked",
			Follower, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 4, 3), 2, reasonNone},
		{"to the leader", Leader, voteWithPiggybackedCommit(raftpb.MsgVoteResp, 2, 4, 4, 3), 2, reasonNone},
		{"by a non-member",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 9, 3, 4, 3), 2, ReasonSenderNotMember},
		{"against what is committed", PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 2, 1), 2,
			ReasonConflictsWithCommitted},
		{"behind it in an earlier term", PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 4, 1), 2,
			ReasonConflictsWithCommitted},
		{"in a term that the sender has not reached",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 4, 4), 2, ReasonInvalidLogTerm},
		{"an index without a term",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 4, 0), 2, ReasonInvalidIndex},
		{"a term without an index",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, 0, 3), 2, ReasonInvalidIndex},
		{"an index near overflow",
			PreCandidate, voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, indexMax+1, 3), 2, ReasonInvalidIndex},
		{
			"with a vote that is granted",
			PreCandidate,
			with(voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 4, 4, 3), func(s *raftMessageFields) {
				s.reject = false
			}),
			2,
			ReasonUnexpectedField,
		},

		{"by a candidate that is refused",
			Follower, voteWithPiggybackedCommit(raftpb.MsgVote, 2, 4, 4, 3), 4, reasonNone},
		{"by one that asks for a pre-vote",
			Follower, voteWithPiggybackedCommit(raftpb.MsgPreVote, 4, 4, 3, 2), 3, reasonNone},
		{"by one that is refused by another candidate",
			Candidate, voteWithPiggybackedCommit(raftpb.MsgVote, 2, 4, 4, 3), 4, reasonNone},
		{"by a candidate that gets the vote",
			Follower, with(voteWithPiggybackedCommit(raftpb.MsgVote, 2, 4, 4, 3), func(s *raftMessageFields) {
				s.index = 4
				s.logTerm = 3
			}), 2, reasonNone},
		{"by a candidate with another entry",
			Follower, voteWithPiggybackedCommit(raftpb.MsgVote, 2, 4, 4, 2), 2, reasonNone},
		{"by a candidate that is no member",
			Follower, voteWithPiggybackedCommit(raftpb.MsgVote, 9, 4, 4, 3), 2, reasonNone},
		{"by a candidate, to the leader", Leader, voteWithPiggybackedCommit(raftpb.MsgVote, 2, 4, 4, 3), 2, reasonNone},
		{"by a candidate against what is committed",
			Follower, voteWithPiggybackedCommit(raftpb.MsgVote, 2, 4, 2, 1), 2, ReasonConflictsWithCommitted},
	} {
		t.Run(row.name, func(t *testing.T) {
			n := newNetworkWithUncommittedChange(t, row.role)
			c := n.core(1)
			vote := c.Status().Vote
			err := c.Step(NodeID(row.m.from), newMessage(row.m))
			if row.why == reasonNone && err != nil ||
				row.why != reasonNone && !errors.Is(err, rejectionErrorFor(row.why)) {
				t.Errorf("Step() = %v, want rejection reason %q (accepted: %v)", err, row.why, row.why == reasonNone)
			}

			n.runUntilIdle()
			st := c.Status()
			learned := didLearnCommitFromVote(c)
			if st.Commit != row.want || st.Applied != row.want || learned != (row.want > 2) {
				t.Errorf("commit index, applied index, learned from a vote = %d, %d, %v, want %d, %d, %v",
					st.Commit, st.Applied, learned, row.want, row.want, row.want > 2)
			}
			if learned && (st.Role != Follower || st.Leader != noReplica) {
				t.Errorf("after adopting the commit index: role %v, leader %d, want a follower without a leader",
					st.Role, st.Leader)
			}
			if row.m.term <= 3 && (st.Vote != vote || st.Role != row.role && !learned) {
				t.Errorf("after Step(): vote %d, role %v, want vote %d and, unless a commit index was adopted, role %v",
					st.Vote, st.Role, vote, row.role)
			}
			if hard := n.nodes[1].durableLog.hardState; hard.GetTerm() != st.Term || hard.GetVote() != st.Vote {
				t.Errorf("fsynced hard state = %v, want the term and vote of %+v", hard, st)
			}
			if hard := n.nodes[1].log.hardState; Index(hard.GetCommit()) != st.Commit { // needs a write, but no fsync
				t.Errorf("written hard state = %v, want the commit index of %+v", hard, st)
			}
		})
	}
}

// didLearnCommitFromVote reports whether raft_commits_learned_from_votes_total is above zero.
func didLearnCommitFromVote(c *Core) (learned bool) {
	c.cfg.Counters.Each(func(name, _, _, _ string, v uint64) {
		learned = learned || name == "raft_commits_learned_from_votes_total" && v > 0
	})
	return learned
}

// A candidate must ignore the commit index in a vote rejection if adopting that index would commit
// no membership change. Adopting it would needlessly abort a campaign that may still succeed.
func TestPiggybackedCommitRequiresConfChange(t *testing.T) {
	n := newNetworkWithUncommittedChange(t, Follower)
	n.nodes[1].durableLog.entries[1] = entryAt(3, 2)
	n.startReplica(1)
	n.runUntilIdle()

	c := n.core(1)
	if err := c.Campaign(); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	for _, index := range []uint64{3, 4, 4} {
		err := c.Step(2, newMessage(voteWithPiggybackedCommit(raftpb.MsgPreVoteResp, 2, 3, index, index-1)))
		if err != nil {
			t.Fatal(err)
		}
		n.runUntilIdle()
	}

	if st := c.Status(); st.Role != PreCandidate || st.Commit != 2 {
		t.Errorf("Status() after vote rejections that commit no membership change = %+v, "+
			"want a pre-candidate with commit index 2", st)
	}
	if c.noConfChangeUpToIndex != 4 {
		t.Errorf("noConfChangeUpToIndex = %d, want 4, so that the next rejection does not rescan the log",
			c.noConfChangeUpToIndex)
	}
}

func TestTruncationRestartsConfChangeSearch(t *testing.T) {
	n := newNetworkWithUncommittedChange(t, PreCandidate)
	c := n.core(1)
	c.noConfChangeUpToIndex = 4
	app := newTestMessage(raftpb.MsgApp, withEntries(2, 2, newConfChangeEntry(t, parseConfChange(t, "v4", nil))))
	app.Term = new(uint64(5))
	if err := c.Step(2, app); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	if c.noConfChangeUpToIndex > 2 {
		t.Errorf("noConfChangeUpToIndex after a MsgApp at index 3 = %d, want at most 2", c.noConfChangeUpToIndex)
	}
}
