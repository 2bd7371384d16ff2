package main

import "testing"

// Section 5.2: "Each server will vote for at most one candidate in a given term, on a
// first-come-first-served basis."
func TestPaperOneVotePerTerm(t *testing.T) {
	n := startRealNode(t)
	ask := requestVote{term: 2, lastLog: firstEntry}
	n.peer2.wantVote(ask, voteReply{2, true})
	n.peer3.wantVote(ask, voteReply{term: 2})
	n.peer2.wantVote(ask, voteReply{2, true})
	n.peer3.wantVote(requestVote{term: 2, lastLog: logPos{9, 2}}, voteReply{term: 2})
	n.wantState(raftState{role: follower, term: 2, lastIndex: 1, commitIndex: 1})
	ask.term = 3
	n.peer3.wantVote(ask, voteReply{3, true})
	n.peer2.wantVote(ask, voteReply{term: 3})
	n.peer3.wantVote(ask, voteReply{3, true})
	n.wantState(raftState{role: follower, term: 3, lastIndex: 1, commitIndex: 1})
}

// Section 5.4.1: "the voter denies its vote if its own log is more up-to-date than that of the
// candidate."
func TestPaperVoteRequiresUpToDateLog(t *testing.T) {
	n := startRealNode(t)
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
		n.subtest(row.name, func() {
			term := uint64(4 + i)
			n.peer2.wantVote(requestVote{term: term, lastLog: row.last, preVote: true}, voteReply{term - 1, row.granted})
			n.peer2.wantVote(requestVote{term: term, lastLog: row.last}, voteReply{term, row.granted})
			// Denying a candidate does not use up the vote for the term.
			n.peer3.wantVote(requestVote{term: term, lastLog: logPos{5, 3}}, voteReply{term, !row.granted})
			n.wantState(raftState{role: follower, term: term, lastIndex: 5, commitIndex: 1})
		})
	}
}

// Section 5.1: "if one server's current term is smaller than the other's, then it updates its
// current term to the larger value."
func TestPaperHigherTermIsAdopted(t *testing.T) {
	n := startRealNode(t)
	n.seedLog(2, 3)
	// Even a denied vote request updates the term.
	n.peer2.wantVote(requestVote{term: 5, lastLog: firstEntry}, voteReply{term: 5})
	n.wantState(raftState{role: follower, term: 5, lastIndex: 3, commitIndex: 1})
	// A rejected AppendEntries updates the term too.
	n.peer2.wantAppend(appendEntries{term: 7, prevLog: logPos{9, 7}, leaderCommit: 1}, appendReply{term: 7, conflict: logPos{4, 0}})
	n.wantState(raftState{role: follower, term: 7, leader: 2, lastIndex: 3, commitIndex: 1})
	n.peer3.wantAppend(appendEntries{term: 1000, prevLog: logPos{3, 3}, leaderCommit: 1}, successReply(1000))
	n.wantState(raftState{role: follower, term: 1000, leader: 3, lastIndex: 3, commitIndex: 1})
	n.killAndRestart()
	n.peer2.wantAppend(appendEntries{term: 999, prevLog: logPos{3, 3}, leaderCommit: 1}, appendReply{term: 1000})
	n.wantState(raftState{role: follower, term: 1000, lastIndex: 3, commitIndex: 1})
}

// Dissertation, section 9.6: "In the Pre-Vote algorithm, a candidate only increments its term if it
// first learns from a majority of the cluster that they would be willing to grant the candidate
// their votes."
//
// Receiving a pre-vote request changes neither the term nor the vote.
func TestPaperPreVoteChangesNoState(t *testing.T) {
	n := startRealNode(t)
	n.seedLog(2, 3)
	n.peer2.wantVote(requestVote{term: 4, lastLog: logPos{3, 3}}, voteReply{4, true})
	before := n.state()
	n.peer3.wantVote(requestVote{term: 9, lastLog: logPos{3, 3}, preVote: true}, voteReply{4, true})
	n.peer3.wantVote(requestVote{term: 5, lastLog: logPos{3, 3}, preVote: true}, voteReply{4, true})
	n.peer3.wantVote(requestVote{term: 5, lastLog: firstEntry, preVote: true}, voteReply{term: 4})
	// The node has already voted in term 4.
	n.peer3.wantVote(requestVote{term: 4, lastLog: logPos{3, 3}, preVote: true}, voteReply{term: 4})
	n.peer3.wantVote(requestVote{term: 3, lastLog: logPos{3, 3}, preVote: true}, voteReply{term: 4})
	n.wantState(before)
	n.peer3.wantVote(requestVote{term: 4, lastLog: logPos{3, 3}}, voteReply{term: 4})
	n.peer2.wantVote(requestVote{term: 4, lastLog: logPos{3, 3}}, voteReply{4, true})
	// Granting node 3 a pre-vote for term 5 does not use up the vote for that term.
	n.peer2.wantVote(requestVote{term: 5, lastLog: logPos{3, 3}}, voteReply{5, true})
}

// Section 6: "if a server receives a RequestVote RPC within the minimum election timeout of hearing
// from a current leader, it does not update its term or grant its vote."
func TestPaperVoteIgnoredWhileLeaderIsActive(t *testing.T) {
	n := startRealNode(t)
	n.peer2.wantAppend(appendEntries{term: 2, prevLog: firstEntry, leaderCommit: 1}, successReply(2))
	following := raftState{role: follower, term: 2, leader: 2, lastIndex: 1, commitIndex: 1}
	n.wantState(following)
	n.peer3.wantVote(requestVote{term: 9, lastLog: logPos{9, 8}}, voteReply{term: 2})
	n.peer3.wantVote(requestVote{term: 9, lastLog: logPos{9, 8}, preVote: true}, voteReply{term: 2})
	n.wantState(following)
	n.killAndRestart() // after a restart, the node has no current leader
	n.peer3.wantVote(requestVote{term: 9, lastLog: logPos{9, 8}}, voteReply{9, true})
	n.wantState(raftState{role: follower, term: 9, lastIndex: 1, commitIndex: 1})
	term := n.becomeLeader()
	n.peer3.wantVote(requestVote{term: term + 9, lastLog: logPos{9, term + 8}}, voteReply{term: term})
	if s := n.state(); s.role != leader || s.term != term {
		t.Fatalf("the leader of term %d was disrupted: %+v", term, s)
	}
}

// Dissertation, section 4.2.3: "RequestVote messages should be processed by other servers even when
// they believe a current cluster leader exists. Those RequestVote requests can include a special
// flag to indicate this behavior."
func TestPaperTransferVoteBypassesLease(t *testing.T) {
	n := startRealNode(t)
	n.peer2.wantAppend(appendEntries{term: 2, prevLog: firstEntry, entryTerms: []uint64{2}, leaderCommit: 1}, successReply(2))
	n.peer3.wantVote(requestVote{term: 3, lastLog: logPos{2, 2}}, voteReply{term: 2})
	// The transfer flag makes the node process the request, but it denies the vote because the
	// candidate's log is too short.
	n.peer3.wantVote(requestVote{term: 3, lastLog: firstEntry, leaderTransfer: true}, voteReply{term: 3})
	n.peer3.wantVote(requestVote{term: 4, lastLog: logPos{2, 2}, leaderTransfer: true}, voteReply{4, true})
	n.wantState(raftState{role: follower, term: 4, lastIndex: 2, commitIndex: 1})
}

// Figure 2, State: "Persistent state on all servers: (Updated on stable storage before responding
// to RPCs)"
//
// This test covers currentTerm and votedFor. The node is killed as soon as it has replied.
func TestPaperVoteSurvivesKill(t *testing.T) {
	n := startRealNode(t)
	for term := uint64(2); term < 6; term++ {
		first, other := n.peer2, n.peer3
		if term%2 == 1 {
			first, other = other, first
		}
		ask := requestVote{term: term, lastLog: firstEntry}
		first.wantVote(ask, voteReply{term, true})
		n.killAndRestart()
		other.wantVote(ask, voteReply{term: term})
		first.wantVote(ask, voteReply{term, true})
		n.wantState(raftState{role: follower, term: term, lastIndex: 1, commitIndex: 1})
	}
}

// Figure 2, State: "Persistent state on all servers: (Updated on stable storage before responding
// to RPCs)"
//
// This test covers log[]. After SIGKILL, acknowledged entries are still present and overwritten
// entries do not reappear.
func TestPaperAckedEntriesSurviveKill(t *testing.T) {
	n := startRealNode(t)
	n.peer2.wantAppend(appendEntries{term: 2, prevLog: firstEntry, entryTerms: []uint64{2, 2, 2, 2}, leaderCommit: 1}, successReply(2))
	n.killAndRestart()
	n.wantState(raftState{role: follower, term: 2, lastIndex: 5, commitIndex: 1})
	n.peer3.wantAppend(appendEntries{term: 3, prevLog: logPos{5, 2}, leaderCommit: 1}, successReply(3))
	n.peer3.wantAppend(appendEntries{term: 3, prevLog: logPos{3, 2}, entryTerms: []uint64{3}, leaderCommit: 1}, successReply(3))
	n.killAndRestart()
	n.wantState(raftState{role: follower, term: 3, lastIndex: 4, commitIndex: 1})
	n.peer2.wantAppend(appendEntries{term: 4, prevLog: logPos{4, 2}, leaderCommit: 1}, appendReply{term: 4, conflict: logPos{4, 3}})
	n.peer2.wantAppend(appendEntries{term: 4, prevLog: logPos{4, 3}, leaderCommit: 1}, successReply(4))
	n.wantLog(2, 2, 3)
}
