package main

import "testing"

// Section 5.2: "Each server will vote for at most one candidate in a given term, on a
// first-come-first-served basis."
func TestPaperOneVotePerTerm(t *testing.T) {
	n := startNodeUnderTest(t)
	ask := requestVoteArgs{term: 2, lastLog: firstEntryPos}
	n.peer2.wantVoteReply(ask, requestVoteReply{2, true})
	n.peer3.wantVoteReply(ask, requestVoteReply{term: 2})
	n.peer2.wantVoteReply(ask, requestVoteReply{2, true})
	n.peer3.wantVoteReply(requestVoteArgs{term: 2, lastLog: logPos{9, 2}}, requestVoteReply{term: 2})
	n.wantRaftState(raftState{role: follower, term: 2, lastIndex: 1, commitIndex: 1})
	ask.term = 3
	n.peer3.wantVoteReply(ask, requestVoteReply{3, true})
	n.peer2.wantVoteReply(ask, requestVoteReply{term: 3})
	n.peer3.wantVoteReply(ask, requestVoteReply{3, true})
	n.wantRaftState(raftState{role: follower, term: 3, lastIndex: 1, commitIndex: 1})
}

// Section 5.4.1: "the voter denies its vote if its own log is more up-to-date than that of the
// candidate."
func TestPaperVoteRequiresUpToDateLog(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3, 3)
	for i, row := range []struct {
		name    string
		last    logPos
		granted bool
	}{
		{"the same last entry", logPos{5, 3}, true},
		{"the same last term, a longer log", logPos{6, 3}, true},
		{"the same last term, a shorter log", logPos{4, 3}, false},
		{"a later last term, a shorter log", logPos{2, 4}, true},
		{"a later last term, a longer log", logPos{9, 4}, true},
		{"an earlier last term, a longer log", logPos{9, 2}, false},
		{"an earlier last term, a shorter log", logPos{3, 2}, false},
		{"an empty log", logPos{}, false},
	} {
		n.runSubtest(row.name, func() {
			term := uint64(4 + i)
			n.peer2.wantVoteReply(requestVoteArgs{term: term, lastLog: row.last, preVote: true},
				requestVoteReply{term - 1, row.granted})
			n.peer2.wantVoteReply(requestVoteArgs{term: term, lastLog: row.last}, requestVoteReply{term, row.granted})
			// Denying a candidate does not use up the vote for the term.
			n.peer3.wantVoteReply(requestVoteArgs{term: term, lastLog: logPos{5, 3}},
				requestVoteReply{term, !row.granted})
			n.wantRaftState(raftState{role: follower, term: term, lastIndex: 5, commitIndex: 1})
		})
	}
}

// Section 5.1: "if one server's current term is smaller than the other's, then it updates its
// current term to the larger value."
func TestPaperHigherTermIsAdopted(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 3)

	// Even a denied vote request updates the term.
	n.peer2.wantVoteReply(requestVoteArgs{term: 5, lastLog: firstEntryPos}, requestVoteReply{term: 5})
	n.wantRaftState(raftState{role: follower, term: 5, lastIndex: 3, commitIndex: 1})

	// A rejected AppendEntries updates the term too.
	n.peer2.wantAppendReply(appendEntriesArgs{term: 7, prevLog: logPos{9, 7}, leaderCommit: 1}, appendEntriesReply{
		term:         7,
		conflictHint: logPos{4, 0},
	})
	n.wantRaftState(raftState{role: follower, term: 7, leader: 2, lastIndex: 3, commitIndex: 1})
	n.peer3.wantAppendReply(appendEntriesArgs{term: 1000, prevLog: logPos{3, 3}, leaderCommit: 1}, successReply(1000))
	n.wantRaftState(raftState{role: follower, term: 1000, leader: 3, lastIndex: 3, commitIndex: 1})
	n.killAndRestart()
	n.peer2.wantAppendReply(appendEntriesArgs{term: 999, prevLog: logPos{3, 3}, leaderCommit: 1},
		appendEntriesReply{term: 1000})
	n.wantRaftState(raftState{role: follower, term: 1000, lastIndex: 3, commitIndex: 1})
}

// Dissertation, section 9.6: "In the Pre-Vote algorithm, a candidate only increments its term if it
// first learns from a majority of the cluster that they would be willing to grant the candidate
// their votes."
//
// Receiving a pre-vote request changes neither the term nor the vote.
func TestPaperPreVoteChangesNoState(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 3)
	n.peer2.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{3, 3}}, requestVoteReply{4, true})
	before := n.raftStateOnceIdle()
	n.peer3.wantVoteReply(requestVoteArgs{term: 9, lastLog: logPos{3, 3}, preVote: true}, requestVoteReply{4, true})
	n.peer3.wantVoteReply(requestVoteArgs{term: 5, lastLog: logPos{3, 3}, preVote: true}, requestVoteReply{4, true})
	n.peer3.wantVoteReply(requestVoteArgs{term: 5, lastLog: firstEntryPos, preVote: true}, requestVoteReply{term: 4})

	// The pre-vote for term 4 is denied, because the node has already voted for node 2 in that
	// term.
	n.peer3.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{3, 3}, preVote: true}, requestVoteReply{term: 4})
	n.peer3.wantVoteReply(requestVoteArgs{term: 3, lastLog: logPos{3, 3}, preVote: true}, requestVoteReply{term: 4})
	n.wantRaftState(before)
	n.peer3.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{3, 3}}, requestVoteReply{term: 4})
	n.peer2.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{3, 3}}, requestVoteReply{4, true})

	// Granting node 3 a pre-vote for term 5 does not use up the vote for that term.
	n.peer2.wantVoteReply(requestVoteArgs{term: 5, lastLog: logPos{3, 3}}, requestVoteReply{5, true})
}

// Section 6: "if a server receives a RequestVote RPC within the minimum election timeout of hearing
// from a current leader, it does not update its term or grant its vote."
func TestPaperVoteIgnoredWhileLeaderIsActive(t *testing.T) {
	n := startNodeUnderTest(t)
	n.peer2.wantAppendReply(appendEntriesArgs{term: 2, prevLog: firstEntryPos, leaderCommit: 1}, successReply(2))
	following := raftState{role: follower, term: 2, leader: 2, lastIndex: 1, commitIndex: 1}
	n.wantRaftState(following)
	n.peer3.wantVoteReply(requestVoteArgs{term: 9, lastLog: logPos{9, 8}}, requestVoteReply{term: 2})
	n.peer3.wantVoteReply(requestVoteArgs{term: 9, lastLog: logPos{9, 8}, preVote: true}, requestVoteReply{term: 2})
	n.wantRaftState(following)
	n.killAndRestart() // after a restart, the node has no current leader
	n.peer3.wantVoteReply(requestVoteArgs{term: 9, lastLog: logPos{9, 8}}, requestVoteReply{9, true})
	n.wantRaftState(raftState{role: follower, term: 9, lastIndex: 1, commitIndex: 1})

	term := n.becomeLeader()
	n.peer3.wantVoteReply(requestVoteArgs{term: term + 9, lastLog: logPos{9, term + 8}}, requestVoteReply{term: term})
	if s := n.raftStateOnceIdle(); s.role != leader || s.term != term {
		t.Fatalf("Raft state after a higher-term RequestVote = %+v, want still leader of term %d", s, term)
	}
}

// Dissertation, section 4.2.3: "RequestVote messages should be processed by other servers even when
// they believe a current cluster leader exists. Those RequestVote requests can include a special
// flag to indicate this behavior."
func TestPaperTransferVoteBypassesLease(t *testing.T) {
	n := startNodeUnderTest(t)
	n.peer2.wantAppendReply(
		appendEntriesArgs{term: 2, prevLog: firstEntryPos, entryTerms: []uint64{2}, leaderCommit: 1}, successReply(2))
	n.peer3.wantVoteReply(requestVoteArgs{term: 3, lastLog: logPos{2, 2}}, requestVoteReply{term: 2})

	// With the leadership transfer flag, the node processes the request and adopts term 3. It still
	// denies the vote, because the candidate's log is too short.
	n.peer3.wantVoteReply(requestVoteArgs{term: 3, lastLog: firstEntryPos, leaderTransfer: true},
		requestVoteReply{term: 3})
	n.peer3.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{2, 2}, leaderTransfer: true},
		requestVoteReply{4, true})
	n.wantRaftState(raftState{role: follower, term: 4, lastIndex: 2, commitIndex: 1})
}

// Figure 2, State: "Persistent state on all servers: (Updated on stable storage before responding
// to RPCs)"
//
// This test covers currentTerm and votedFor. The node is killed as soon as it has replied.
func TestPaperVoteSurvivesKill(t *testing.T) {
	n := startNodeUnderTest(t)
	for term := uint64(2); term < 6; term++ {
		first, other := n.peer2, n.peer3
		if term%2 == 1 {
			first, other = other, first
		}

		ask := requestVoteArgs{term: term, lastLog: firstEntryPos}
		first.wantVoteReply(ask, requestVoteReply{term, true})
		n.killAndRestart()
		other.wantVoteReply(ask, requestVoteReply{term: term})
		first.wantVoteReply(ask, requestVoteReply{term, true})
		n.wantRaftState(raftState{role: follower, term: term, lastIndex: 1, commitIndex: 1})
	}
}

// Figure 2, State: "Persistent state on all servers: (Updated on stable storage before responding
// to RPCs)"
//
// This test covers log[]. After SIGKILL, acknowledged entries are still present and overwritten
// entries do not reappear.
func TestPaperAckedEntriesSurviveKill(t *testing.T) {
	n := startNodeUnderTest(t)
	n.peer2.wantAppendReply(
		appendEntriesArgs{term: 2, prevLog: firstEntryPos, entryTerms: []uint64{2, 2, 2, 2}, leaderCommit: 1},
		successReply(2))
	n.killAndRestart()
	n.wantRaftState(raftState{role: follower, term: 2, lastIndex: 5, commitIndex: 1})
	n.peer3.wantAppendReply(appendEntriesArgs{term: 3, prevLog: logPos{5, 2}, leaderCommit: 1}, successReply(3))
	n.peer3.wantAppendReply(appendEntriesArgs{term: 3, prevLog: logPos{3, 2}, entryTerms: []uint64{3}, leaderCommit: 1},
		successReply(3))
	n.killAndRestart()
	n.wantRaftState(raftState{role: follower, term: 3, lastIndex: 4, commitIndex: 1})
	n.peer2.wantAppendReply(appendEntriesArgs{term: 4, prevLog: logPos{4, 2}, leaderCommit: 1}, appendEntriesReply{
		term:         4,
		conflictHint: logPos{4, 3},
	})
	n.peer2.wantAppendReply(appendEntriesArgs{term: 4, prevLog: logPos{4, 3}, leaderCommit: 1}, successReply(4))
	n.wantLogTerms(2, 2, 3)
}
