package main

import "testing"

// Section 5.2: "Each server will vote for at most one candidate in a given term, on a
// first-come-first-served basis."
func TestPaperOneVotePerTerm(t *testing.T) {
	n := startRealNode(t)
	ask := requestVote{term: 2, last: firstEntry}
	n.two.wantVote(ask, voteReply{2, true})
	n.three.wantVote(ask, voteReply{term: 2})
	n.two.wantVote(ask, voteReply{2, true})
	n.three.wantVote(requestVote{term: 2, last: logPos{9, 2}}, voteReply{term: 2})
	n.wantState(raftState{role: follower, term: 2, last: 1, commit: 1})
	ask.term = 3
	n.three.wantVote(ask, voteReply{3, true})
	n.two.wantVote(ask, voteReply{term: 3})
	n.three.wantVote(ask, voteReply{3, true})
	n.wantState(raftState{role: follower, term: 3, last: 1, commit: 1})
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
			n.two.wantVote(requestVote{term: term, last: row.last, preVote: true}, voteReply{term - 1, row.granted})
			n.two.wantVote(requestVote{term: term, last: row.last}, voteReply{term, row.granted})
			// Denying a candidate does not use up the vote for the term.
			n.three.wantVote(requestVote{term: term, last: logPos{5, 3}}, voteReply{term, !row.granted})
			n.wantState(raftState{role: follower, term: term, last: 5, commit: 1})
		})
	}
}

// Section 5.1: "if one server's current term is smaller than the other's, then it updates its
// current term to the larger value."
func TestPaperHigherTermIsAdopted(t *testing.T) {
	n := startRealNode(t)
	n.seedLog(2, 3)
	// Even a denied vote request updates the term.
	n.two.wantVote(requestVote{term: 5, last: firstEntry}, voteReply{term: 5})
	n.wantState(raftState{role: follower, term: 5, last: 3, commit: 1})
	// A rejected AppendEntries updates the term too.
	n.two.wantAppend(appendEntries{term: 7, prev: logPos{9, 7}, commit: 1}, appendReply{term: 7, conflict: logPos{4, 0}})
	n.wantState(raftState{role: follower, term: 7, leader: 2, last: 3, commit: 1})
	n.three.wantAppend(appendEntries{term: 1000, prev: logPos{3, 3}, commit: 1}, accepted(1000))
	n.wantState(raftState{role: follower, term: 1000, leader: 3, last: 3, commit: 1})
	n.killAndRestart()
	n.two.wantAppend(appendEntries{term: 999, prev: logPos{3, 3}, commit: 1}, appendReply{term: 1000})
	n.wantState(raftState{role: follower, term: 1000, last: 3, commit: 1})
}

// Dissertation, section 9.6: "In the Pre-Vote algorithm, a candidate only increments its term if it
// first learns from a majority of the cluster that they would be willing to grant the candidate
// their votes."
//
// Receiving a pre-vote request changes neither the term nor the vote.
func TestPaperPreVoteChangesNoState(t *testing.T) {
	n := startRealNode(t)
	n.seedLog(2, 3)
	n.two.wantVote(requestVote{term: 4, last: logPos{3, 3}}, voteReply{4, true})
	before := n.state()
	n.three.wantVote(requestVote{term: 9, last: logPos{3, 3}, preVote: true}, voteReply{4, true})
	n.three.wantVote(requestVote{term: 5, last: logPos{3, 3}, preVote: true}, voteReply{4, true})
	n.three.wantVote(requestVote{term: 5, last: firstEntry, preVote: true}, voteReply{term: 4})
	// The node has already voted in term 4.
	n.three.wantVote(requestVote{term: 4, last: logPos{3, 3}, preVote: true}, voteReply{term: 4})
	n.three.wantVote(requestVote{term: 3, last: logPos{3, 3}, preVote: true}, voteReply{term: 4})
	n.wantState(before)
	n.three.wantVote(requestVote{term: 4, last: logPos{3, 3}}, voteReply{term: 4})
	n.two.wantVote(requestVote{term: 4, last: logPos{3, 3}}, voteReply{4, true})
	// Granting node 3 a pre-vote for term 5 does not use up the vote for that term.
	n.two.wantVote(requestVote{term: 5, last: logPos{3, 3}}, voteReply{5, true})
}

// Section 6: "if a server receives a RequestVote RPC within the minimum election timeout of hearing
// from a current leader, it does not update its term or grant its vote."
func TestPaperVoteIgnoredWhileLeaderIsActive(t *testing.T) {
	n := startRealNode(t)
	n.two.wantAppend(appendEntries{term: 2, prev: firstEntry, commit: 1}, accepted(2))
	following := raftState{role: follower, term: 2, leader: 2, last: 1, commit: 1}
	n.wantState(following)
	n.three.wantVote(requestVote{term: 9, last: logPos{9, 8}}, voteReply{term: 2})
	n.three.wantVote(requestVote{term: 9, last: logPos{9, 8}, preVote: true}, voteReply{term: 2})
	n.wantState(following)
	n.killAndRestart() // after a restart, the node has no current leader
	n.three.wantVote(requestVote{term: 9, last: logPos{9, 8}}, voteReply{9, true})
	n.wantState(raftState{role: follower, term: 9, last: 1, commit: 1})
	term := n.becomeLeader()
	n.three.wantVote(requestVote{term: term + 9, last: logPos{9, term + 8}}, voteReply{term: term})
	if s := n.state(); s.role != leader || s.term != term {
		t.Fatalf("the leader of term %d was disrupted: %+v", term, s)
	}
}

// Dissertation, section 4.2.3: "RequestVote messages should be processed by other servers even when
// they believe a current cluster leader exists. Those RequestVote requests can include a special
// flag to indicate this behavior."
func TestPaperTransferVoteBypassesLease(t *testing.T) {
	n := startRealNode(t)
	n.two.wantAppend(appendEntries{term: 2, prev: firstEntry, entries: []uint64{2}, commit: 1}, accepted(2))
	n.three.wantVote(requestVote{term: 3, last: logPos{2, 2}}, voteReply{term: 2})
	// The request is processed, but the candidate's log is too short.
	n.three.wantVote(requestVote{term: 3, last: firstEntry, transfer: true}, voteReply{term: 3})
	n.three.wantVote(requestVote{term: 4, last: logPos{2, 2}, transfer: true}, voteReply{4, true})
	n.wantState(raftState{role: follower, term: 4, last: 2, commit: 1})
}

// Figure 2, State: "Persistent state on all servers: (Updated on stable storage before responding
// to RPCs)"
//
// This test covers currentTerm and votedFor. The node is killed as soon as it has replied.
func TestPaperVoteSurvivesKill(t *testing.T) {
	n := startRealNode(t)
	for term := uint64(2); term < 6; term++ {
		first, other := n.two, n.three
		if term%2 == 1 {
			first, other = other, first
		}
		ask := requestVote{term: term, last: firstEntry}
		first.wantVote(ask, voteReply{term, true})
		n.killAndRestart()
		other.wantVote(ask, voteReply{term: term})
		first.wantVote(ask, voteReply{term, true})
		n.wantState(raftState{role: follower, term: term, last: 1, commit: 1})
	}
}

// Figure 2, State: "Persistent state on all servers: (Updated on stable storage before responding
// to RPCs)"
//
// This test covers log[]. After SIGKILL, acknowledged entries are still present and overwritten
// entries do not reappear.
func TestPaperAckedEntriesSurviveKill(t *testing.T) {
	n := startRealNode(t)
	n.two.wantAppend(appendEntries{term: 2, prev: firstEntry, entries: []uint64{2, 2, 2, 2}, commit: 1}, accepted(2))
	n.killAndRestart()
	n.wantState(raftState{role: follower, term: 2, last: 5, commit: 1})
	n.three.wantAppend(appendEntries{term: 3, prev: logPos{5, 2}, commit: 1}, accepted(3))
	n.three.wantAppend(appendEntries{term: 3, prev: logPos{3, 2}, entries: []uint64{3}, commit: 1}, accepted(3))
	n.killAndRestart()
	n.wantState(raftState{role: follower, term: 3, last: 4, commit: 1})
	n.two.wantAppend(appendEntries{term: 4, prev: logPos{4, 2}, commit: 1}, appendReply{term: 4, conflict: logPos{4, 3}})
	n.two.wantAppend(appendEntries{term: 4, prev: logPos{4, 3}, commit: 1}, accepted(4))
	n.wantLog(2, 2, 3)
}
