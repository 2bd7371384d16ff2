package main

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Section 5.1: "If a server receives a request with a stale term number, it rejects the request."
func TestPaperStaleTermIsRejected(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 5)
	before := n.raftStateOnceIdle()
	n.peer2.wantAppendReply(appendEntriesArgs{term: 4, prevLog: logPos{2, 2}, entryTerms: []uint64{4}, leaderCommit: 3},
		appendEntriesReply{term: 5})
	n.peer2.wantAppendReply(appendEntriesArgs{term: 4, prevLog: logPos{3, 4}, leaderCommit: 3},
		appendEntriesReply{term: 5})
	n.peer2.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{9, 4}}, requestVoteReply{term: 5})
	n.peer2.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{9, 4}, preVote: true}, requestVoteReply{term: 5})
	n.wantRaftState(before)
	n.wantLogTerms(2, 5)
}

// Section 5.2: "Leaders send periodic heartbeats (AppendEntries RPCs that carry no log entries) to
// all followers in order to maintain their authority."
//
// A heartbeat changes only the known leader, not the log, the commit index or the vote.
func TestPaperHeartbeatOnlySetsLeader(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	n.peer2.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{4, 3}}, requestVoteReply{4, true})
	n.wantRaftState(raftState{role: follower, term: 4, lastIndex: 4, commitIndex: 1})
	for range 3 {
		n.peer2.wantAppendReply(appendEntriesArgs{term: 4, prevLog: logPos{4, 3}, leaderCommit: 1}, successReply(4))
		n.wantRaftState(raftState{role: follower, term: 4, leader: 2, lastIndex: 4, commitIndex: 1})
	}

	n.peer3.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{4, 3}}, requestVoteReply{term: 4})
	n.peer2.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{4, 3}}, requestVoteReply{4, true})
	n.wantLogTerms(2, 2, 3)
}

// Section 5.3: "If the follower does not find an entry in its log with the same index and term,
// then it refuses the new entries."
func TestPaperAppendRequiresMatchingPrev(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	for _, prev := range []logPos{{5, 3}, {5, 4}, {9, 4}, {4, 2}, {4, 4}, {3, 1}, {3, 3}, {2, 1}} {
		reply, err := n.peer2.callAppendEntries(appendEntriesArgs{
			term:         4,
			prevLog:      prev,
			entryTerms:   []uint64{4},
			leaderCommit: 9,
		})
		if err != nil || reply.success || reply.term != 4 {
			t.Fatalf("AppendEntries(mismatched prevLog %+v) = %+v, %v, want a rejection in term 4", prev, reply, err)
		}
		n.wantRaftState(raftState{role: follower, term: 4, leader: 2, lastIndex: 4, commitIndex: 1})
	}
	n.wantLogTerms(2, 2, 3)
}

// Section 5.3: "when rejecting an AppendEntries request, the follower can include the term of the
// conflicting entry and the first index it stores for that term."
//
// If the log is too short, there is no conflicting entry, and the index is one past the end of the
// log.
func TestPaperRejectionHasConflictHint(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 2, 3, 3)
	for _, row := range []struct {
		name           string
		prev, conflict logPos
	}{
		{"a gap", logPos{9, 4}, logPos{7, 0}},
		{"one entry too few", logPos{7, 3}, logPos{7, 0}},
		{"the last entry conflicts", logPos{6, 4}, logPos{5, 3}},
		{"the first of a term conflicts", logPos{5, 4}, logPos{5, 3}},
		{"the last of a term conflicts", logPos{4, 3}, logPos{2, 2}},
		{"one in the middle of a term conflicts", logPos{3, 3}, logPos{2, 2}},
		{"an entry of a later term than the leader's", logPos{5, 2}, logPos{5, 3}},
	} {
		n.runSubtest(row.name, func() {
			n.peer2.wantAppendReply(appendEntriesArgs{term: 4, prevLog: row.prev, leaderCommit: 1}, appendEntriesReply{
				term:         4,
				conflictHint: row.conflict,
			})
		})
	}
}

// Section 5.3: "one AppendEntries RPC will be required for each term with conflicting entries,
// rather than one RPC per entry."
//
// Figure 7 of the Raft paper shows the logs of a leader in term 8 and of six followers. Each
// subtest gives the node under test one of the follower logs.
func TestPaperFigure7LogRepair(t *testing.T) {
	t.Parallel()
	// The term of each entry in the leader's log in figure 7 of the Raft paper, plus the first
	// entry of term 8.
	top := []uint64{1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 8}

	for _, row := range []struct {
		name       string
		log        []uint64
		rejections int
	}{
		{"a: misses an entry", []uint64{1, 1, 1, 4, 4, 5, 5, 6, 6}, 1},
		{"b: misses many", []uint64{1, 1, 1, 4}, 1},
		{"c: has an extra entry", []uint64{1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6}, 0},
		{"d: has two of a later term", []uint64{1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7}, 0},
		{"e: misses some and has extra", []uint64{1, 1, 1, 4, 4, 4, 4}, 2},
		{"f: led twice and committed nothing", []uint64{1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3}, 2},
	} {
		t.Run(row.name, func(t *testing.T) {
			n := startNodeUnderTest(t)
			n.seedLog(row.log[1:]...)
			if got := n.peer2.repairFollowerLog(top, 8); got != row.rejections {
				t.Fatalf("log repair took %d AppendEntries rejections, want %d", got, row.rejections)
			}
			n.wantRaftState(raftState{role: follower, term: 8, leader: 2, lastIndex: 11, commitIndex: 1})
			n.wantLogTerms(top[1:]...)
		})
	}
}

// repairFollowerLog makes the follower's log match the leader's, as in section 5.3 of the Raft
// paper. leaderTerms holds the term of each leader entry, starting at index 1. After each
// rejection, repairFollowerLog retries AppendEntries from an earlier index. It returns the number
// of rejections.
func (p *fakePeer) repairFollowerLog(leaderTerms []uint64, term uint64) (rejections int) {
	p.t.Helper()
	for next := uint64(len(leaderTerms)); ; rejections++ { // start by sending only the last entry
		prev := logPos{next - 1, leaderTerms[next-2]}
		reply, err := p.callAppendEntries(appendEntriesArgs{
			term:         term,
			prevLog:      prev,
			entryTerms:   leaderTerms[next-1:],
			leaderCommit: 1,
		})
		must(p.t, err)
		if reply.success {
			return rejections
		}

		back := reply.conflictHint.index
		for i := uint64(len(leaderTerms)); i > 0 && reply.conflictHint.term > 0; i-- {
			if leaderTerms[i-1] == reply.conflictHint.term {
				back = i + 1
				break
			}
		}

		if back >= next || back < 2 {
			p.t.Fatalf("rejection %+v moves nextIndex from %d to %d, want a lower index of at least 2",
				reply, next, back)
		}
		next = back
	}
}

// Figure 2, AppendEntries 3: "If an existing entry conflicts with a new one (same index but
// different terms), delete the existing entry and all that follow it."
func TestPaperConflictTruncatesLog(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3, 3)
	n.peer2.wantAppendReply(appendEntriesArgs{term: 5, prevLog: logPos{3, 2}, entryTerms: []uint64{5}, leaderCommit: 1},
		successReply(5))
	n.wantRaftState(raftState{role: follower, term: 5, leader: 2, lastIndex: 4, commitIndex: 1})
	n.peer2.wantAppendReply(appendEntriesArgs{term: 5, prevLog: logPos{5, 3}, leaderCommit: 1}, appendEntriesReply{
		term:         5,
		conflictHint: logPos{5, 0},
	})
	n.peer2.wantAppendReply(appendEntriesArgs{term: 5, prevLog: logPos{4, 3}, leaderCommit: 1}, appendEntriesReply{
		term:         5,
		conflictHint: logPos{4, 5},
	})
	n.wantLogTerms(2, 2, 5)
}

// Figure 2, AppendEntries 4: "Append any new entries not already in the log."
func TestPaperNewEntriesAreAppended(t *testing.T) {
	n := startNodeUnderTest(t)
	n.peer2.wantAppendReply(
		appendEntriesArgs{term: 2, prevLog: firstEntryPos, entryTerms: []uint64{2, 2}, leaderCommit: 1},
		successReply(2))
	n.wantRaftState(raftState{role: follower, term: 2, leader: 2, lastIndex: 3, commitIndex: 1})
	n.peer2.wantAppendReply(
		appendEntriesArgs{term: 2, prevLog: logPos{2, 2}, entryTerms: []uint64{2, 2, 2}, leaderCommit: 1},
		successReply(2))
	n.wantRaftState(raftState{role: follower, term: 2, leader: 2, lastIndex: 5, commitIndex: 1})
	n.wantLogTerms(2, 2, 2, 2)
}

// Section 5.5: "Raft RPCs are idempotent, so this causes no harm. For example, if a follower
// receives an AppendEntries request that includes log entries already present in its log, it
// ignores those entries in the new request."
func TestPaperAppendEntriesIsIdempotent(t *testing.T) {
	n := startNodeUnderTest(t)
	first := appendEntriesArgs{term: 2, prevLog: firstEntryPos, entryTerms: []uint64{2, 2}, leaderCommit: 1}
	second := appendEntriesArgs{term: 2, prevLog: logPos{3, 2}, entryTerms: []uint64{2, 2}, leaderCommit: 3}
	third := appendEntriesArgs{term: 2, prevLog: logPos{5, 2}, leaderCommit: 4}
	for i, a := range []appendEntriesArgs{first, second, third} {
		n.peer2.wantAppendReply(a, successReply(2))
		n.wantRaftState(raftState{
			role:        follower,
			term:        2,
			leader:      2,
			lastIndex:   []uint64{3, 5, 5}[i],
			commitIndex: []uint64{1, 3, 4}[i],
		})
	}

	for _, a := range []appendEntriesArgs{third, first, second, first, third, second} {
		n.peer2.wantAppendReply(a, successReply(2))
		n.wantRaftState(raftState{role: follower, term: 2, leader: 2, lastIndex: 5, commitIndex: 4})
	}
	n.wantLogTerms(2, 2, 2, 2)
}

// Figure 2, AppendEntries 5: "If leaderCommit > commitIndex, set commitIndex = min(leaderCommit,
// index of last new entry)."
func TestPaperFollowerCommitIndex(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 2)
	for _, row := range []struct {
		name         string
		a            appendEntriesArgs
		last, commit uint64
	}{
		{"a heartbeat commits up to the entry before", appendEntriesArgs{prevLog: logPos{2, 2}, leaderCommit: 9}, 4, 2},
		{"entries that are there count as new",
			appendEntriesArgs{prevLog: logPos{2, 2}, entryTerms: []uint64{2}, leaderCommit: 9}, 4, 3},
		{"leader commit is the lesser",
			appendEntriesArgs{prevLog: logPos{4, 2}, entryTerms: []uint64{3, 3}, leaderCommit: 4}, 6, 4},
		{"it does not go back", appendEntriesArgs{prevLog: logPos{6, 3}, leaderCommit: 3}, 6, 4},
		{"it does not go back with a rejection", appendEntriesArgs{prevLog: logPos{9, 3}, leaderCommit: 9}, 6, 4},
		{"all is committed", appendEntriesArgs{prevLog: logPos{6, 3}, leaderCommit: 6}, 6, 6},
	} {
		n.runSubtest(row.name, func() {
			row.a.term = 3
			_, err := n.peer2.callAppendEntries(row.a)
			must(n.t, err)
			n.wantRaftState(raftState{role: follower, term: 3, leader: 2, lastIndex: row.last, commitIndex: row.commit})
		})
	}
}

// Section 5.3: "Once a follower learns that a log entry is committed, it applies the entry to its
// local state machine (in log order)."
func TestPaperCommittedEntryIsApplied(t *testing.T) {
	n := startNodeUnderTest(t)
	n.peer2.wantAppendReply(
		appendEntriesArgs{term: 2, prevLog: firstEntryPos, entryTerms: []uint64{2, 2}, leaderCommit: 1},
		successReply(2))
	n.awaitMessagesProcessed()

	before := n.fetchReplicaStatus()
	if before.GetApplied() != 1 {
		t.Fatalf("replica status before the commit = %v, want applied index 1", before)
	}

	n.peer2.wantAppendReply(appendEntriesArgs{term: 2, prevLog: logPos{3, 2}, leaderCommit: 2}, successReply(2))
	testkit.Eventually(n.t, "the committed entry is applied", func() bool {
		return n.fetchReplicaStatus().GetApplied() == 2
	})
	if n.fetchReplicaStatus().GetHash() == before.GetHash() {
		t.Fatal("the applied hash is unchanged after applying entry 2, want a new hash")
	}
}

// Figure 3, State Machine Safety: "if a server has applied a log entry at a given index to its
// state machine, no other server will ever apply a different log entry for the same index."
//
// Raft cannot elect a leader that would overwrite a committed entry, so such a request is rejected
// regardless of its term.
func TestPaperCommittedEntryIsNotOverwritten(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 2)
	n.peer2.wantAppendReply(appendEntriesArgs{term: 3, prevLog: logPos{4, 2}, leaderCommit: 4}, successReply(3))
	for _, a := range []appendEntriesArgs{
		{prevLog: logPos{3, 2}, entryTerms: []uint64{4}},
		{prevLog: logPos{2, 2}, entryTerms: []uint64{4, 4, 4, 4}},
		{prevLog: firstEntryPos, entryTerms: []uint64{2, 4}},
		{prevLog: logPos{4, 3}, entryTerms: []uint64{4}},
		{prevLog: logPos{4, 1}, entryTerms: []uint64{4}},
	} {
		a.term = 4
		a.leaderCommit = 4
		reply, err := n.peer3.callAppendEntries(a)
		if err != nil || reply.success || reply.term != 4 {
			t.Fatalf("AppendEntries(%+v) conflicting with committed entries = %+v, %v, want a rejection in term 4",
				a, reply, err)
		}
		n.wantRaftState(raftState{role: follower, term: 4, leader: 3, lastIndex: 4, commitIndex: 4})
	}
	n.wantLogTerms(2, 2, 2)
}
