package main

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Figure 2, Followers: "If election timeout elapses without receiving AppendEntries RPC from
// current leader or granting vote to candidate: convert to candidate."
//
// multiraftd runs a pre-vote first, as in section 9.6 of the Raft dissertation. The term does not
// change until a majority grants the pre-vote.
func TestPaperElectionTimeoutStartsCampaign(t *testing.T) {
	t.Parallel()
	n := startNodeUnderTest(t)
	n.seedLog(2, 3)
	n.setElectionTimeout(shortElectionTimeout)
	n.killAndRestart()

	last := logPos{3, 3}
	preVote := func(e *raftv1.Envelope) bool { return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE }
	var asked *raftv1.Envelope
	for _, p := range []*fakePeer{n.peer3, n.peer2} {
		for range 2 { // the node repeats the pre-vote while it gets no response
			asked = p.awaitMessage("a pre-vote", preVote)
			if got := (logPos{asked.GetIndex(), asked.GetLogTerm()}); asked.GetTerm() != 4 || got != last {
				t.Fatalf("pre-vote request = %v, want term 4 and last entry %+v", asked, last)
			}
		}
	}

	if s := n.raftStateOnceIdle(); s.term != 3 || s.leader != 0 {
		t.Fatalf("state before any response: got %+v, want term 3 and no leader", s)
	}

	n.peer2.grantVote(asked)
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		v := p.awaitVoteRequest(4)
		if got := (logPos{v.GetIndex(), v.GetLogTerm()}); got != last {
			t.Fatalf("vote request = %v, want last entry %+v", v, last)
		}
	}

	// The node under test has voted for itself, so it denies node 3's vote request.
	n.peer3.wantVoteReply(requestVoteArgs{term: 4, lastLog: logPos{9, 3}}, requestVoteReply{term: 4})
}

// Section 5.2: "A candidate wins an election if it receives votes from a majority of the servers in
// the full cluster for the same term."
func TestPaperCandidateWinsWithMajority(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2)
	term := n.becomeCandidate()
	two := n.peer2.awaitVoteRequest(term)
	three := n.peer3.awaitVoteRequest(term)
	for _, v := range []*raftv1.Envelope{two, three} {
		if got := (logPos{v.GetIndex(), v.GetLogTerm()}); got != (logPos{3, 2}) {
			t.Fatalf("vote request = %v, want last index 3 and log term 2", v)
		}
	}

	campaigning := raftState{role: candidate, term: term, lastIndex: 3, commitIndex: 1}
	n.wantRaftState(campaigning)

	// A vote from an earlier term does not count.
	n.peer2.send(&raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE, Term: term - 1})
	n.wantRaftState(campaigning)
	n.peer3.rejectVote(three)
	n.wantRaftState(campaigning)
	n.peer2.grantVote(two)
	if s := n.raftStateOnceIdle(); s.role != leader || s.term != term || s.commitIndex != 1 {
		t.Fatalf("Raft state with 2 of 3 votes = %+v, want leader of term %d with commit index 1", s, term)
	}
}

// Figure 2, Leaders: "Upon election: send initial empty AppendEntries RPCs (heartbeat) to each
// server."
//
// The first AppendEntries carries the no-op entry that starts the leader's term (section 8).
func TestPaperNewLeaderSendsAppendEntries(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2)
	term := n.becomeLeader()
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		a := p.awaitAppendEntries(term, 3)
		e := a.GetEntries()[0]
		if a.GetLogTerm() != 2 || a.GetCommit() != 1 || e.GetIndex() != 4 || e.GetTerm() != term ||
			len(e.GetData()) != 0 {
			t.Fatalf("first AppendEntries to node %d = %v, want log term 2, commit index 1 and a no-op at "+
				"index 4 in term %d", p.id, a, term)
		}
	}
}

// Section 5.2: "If the leader's term (included in its RPC) is at least as large as the candidate's
// current term, then the candidate recognizes the leader as legitimate and returns to follower
// state. If the term in the RPC is smaller than the candidate's current term, then the candidate
// rejects the RPC and continues in candidate state."
func TestPaperCandidateYieldsToCurrentLeader(t *testing.T) {
	n := startNodeUnderTest(t)
	term := n.becomeCandidate()
	n.peer3.awaitVoteRequest(term)
	campaigning := raftState{role: candidate, term: term, lastIndex: 1, commitIndex: 1}
	n.wantRaftState(campaigning)
	n.peer3.wantAppendReply(
		appendEntriesArgs{term: term - 1, prevLog: firstEntryPos, entryTerms: []uint64{term - 1}, leaderCommit: 1},
		appendEntriesReply{term: term})
	n.wantRaftState(campaigning)
	n.peer3.wantAppendReply(
		appendEntriesArgs{term: term, prevLog: firstEntryPos, entryTerms: []uint64{term}, leaderCommit: 1},
		successReply(term))
	n.wantRaftState(raftState{role: follower, term: term, leader: 3, lastIndex: 2, commitIndex: 1})
}

// Section 5.1: "If a candidate or leader discovers that its term is out of date, it immediately
// reverts to follower state."
func TestPaperHigherTermForcesStepDown(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2)
	term := n.becomeCandidate()
	n.peer3.awaitVoteRequest(term)
	n.peer3.send(&raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE, Term: term + 3, Reject: true})
	n.wantRaftState(raftState{role: follower, term: term + 3, lastIndex: 2, commitIndex: 1})

	term = n.becomeLeader()
	a := n.peer3.awaitAppendEntries(term, 2)
	n.peer3.send(&raftv1.Envelope{
		Type:   raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		Term:   term + 5,
		Index:  a.GetIndex(),
		Reject: true,
	})

	if s := n.raftStateOnceIdle(); s.role != follower || s.term != term+5 || s.leader != 0 || s.commitIndex != 1 {
		t.Fatalf("Raft state after a response in term %d = %+v, want a follower in that term with no leader "+
			"and commit index 1", term+5, s)
	}

	term = n.becomeLeader()
	n.peer3.wantAppendReply(
		appendEntriesArgs{term: term + 1, prevLog: logPos{2, 2}, entryTerms: []uint64{term + 1}, leaderCommit: 1},
		successReply(term+1))
	n.wantRaftState(raftState{role: follower, term: term + 1, leader: 3, lastIndex: 3, commitIndex: 1})
}

// Figure 3, Leader Append-Only: "a leader never overwrites or deletes entries in its log; it only
// appends new entries."
//
// A term has only one leader. AppendEntries from a second leader of the same term violates the
// protocol, so the node returns an error.
func TestPaperLeaderAppendOnly(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2)
	term := n.becomeLeader()
	_, err := n.peer3.callAppendEntries(appendEntriesArgs{
		term:         term,
		prevLog:      logPos{2, 2},
		entryTerms:   []uint64{term, term},
		leaderCommit: 4,
	})
	if status.Code(err) != codes.InvalidArgument {
		t.Fatalf("AppendEntries from a second leader of term %d = %v, want InvalidArgument", term, err)
	}

	if s := n.raftStateOnceIdle(); s.role != leader || s.term != term || s.commitIndex != 1 {
		t.Fatalf(
			"Raft state after AppendEntries from a second leader = %+v, want leader of term %d with commit index 1",
			s, term)
	}
	n.wantLogTerms(2, 2)
}

// Section 5.3: "When the entry has been safely replicated (as described below), the leader applies
// the entry to its state machine and returns the result of that execution to the client."
//
// An entry is safely replicated once a majority has acknowledged it. Here that requires one of the
// two peers.
func TestPaperClientResponseNeedsMajority(t *testing.T) {
	n := startNodeUnderTest(t)
	term, before := n.becomeLeaderAndCommitAll()
	answer := n.proposeCommand(term, &before)
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		a := p.awaitAppendEntries(term, before.lastIndex)
		if len(a.GetEntries()) != 1 || a.GetCommit() != before.commitIndex {
			t.Fatalf("AppendEntries to node %d = %v, want 1 entry and commit index %d", p.id, a, before.commitIndex)
		}
	}

	after := before
	after.lastIndex++
	n.wantRaftState(after)
	select {
	case err := <-answer:
		t.Fatalf("the proposal returned %v while only the leader had the entry, want it to wait for a majority", err)
	default:
	}

	n.peer3.ackEntries(term, after.lastIndex)
	must(t, <-answer)
	after.commitIndex++
	n.wantRaftState(after)
}

// becomeLeaderAndCommitAll makes the node under test the leader and waits until it has nothing left
// to commit. A new leader proposes some entries by itself, such as its node registration. Both fake
// peers acknowledge those entries.
func (n *nodeUnderTest) becomeLeaderAndCommitAll() (term uint64, s raftState) {
	n.t.Helper()
	term = n.becomeLeader()
	testkit.Eventually(n.t, "the leader is registered, and everything committed and acknowledged", func() bool {
		two := n.peer2.ackAllAppendEntries()
		three := n.peer3.ackAllAppendEntries()
		st, err := n.client.admin.ClusterStatus(n.ctx, &multiraftv1.ClusterStatusRequest{})
		must(n.t, err)
		s = n.raftStateOnceIdle()
		return len(st.GetNodes()) == 1 && s.commitIndex == s.lastIndex && two == s.lastIndex && three == s.lastIndex
	})
	return term, s
}

// proposeCommand starts a client request that appends one entry to the metadata Raft group. The
// returned channel receives the request's result.
//
// The first change of a new cluster is preceded by an entry with the cluster version. The peers
// acknowledge that one, and s advances past it.
func (n *nodeUnderTest) proposeCommand(term uint64, s *raftState) (result chan error) {
	result = make(chan error, 1)
	go func() {
		_, err := n.client.log.InitProducer(n.ctx, &multiraftv1.InitProducerRequest{})
		result <- err
	}()

	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		p.awaitAppendEntries(term, s.lastIndex)
		p.ackEntries(term, s.lastIndex+1)
	}
	s.lastIndex++
	s.commitIndex++
	return result
}

// Section 5.3: "The leader keeps track of the highest index it knows to be committed, and it
// includes that index in future AppendEntries RPCs (including heartbeats) so that the other servers
// eventually find out."
//
// The commit index also goes to followers that have not acknowledged the entry yet.
func TestPaperLeaderSendsCommitIndex(t *testing.T) {
	n := startNodeUnderTest(t)
	term, s := n.becomeLeaderAndCommitAll()
	answer := n.proposeCommand(term, &s)
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		if a := p.awaitAppendEntries(term, s.lastIndex); a.GetCommit() != s.commitIndex {
			t.Fatalf("AppendEntries of an unacknowledged entry has commit index %d, want %d",
				a.GetCommit(), s.commitIndex)
		}
	}

	n.peer3.ackEntries(term, s.lastIndex+1)
	n.peer2.awaitCommitIndex(term, s.lastIndex+1)
	n.peer3.awaitCommitIndex(term, s.lastIndex+1)
	must(t, <-answer)
}

// Section 5.3: "After a rejection, the leader decrements nextIndex and retries the AppendEntries
// RPC. Eventually nextIndex will reach a point where the leader and follower logs match."
func TestPaperLeaderDecrementsNextIndex(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3, 3)
	term := n.becomeLeader()
	terms := []uint64{0, 1, 2, 2, 3, 3, term}

	// Node 3 pretends to have only the first two entries. Each of its rejections moves the leader's
	// nextIndex back by one.
	const match = 2
	for prev := uint64(5); prev > match; prev-- {
		a := n.peer3.awaitProbe(term, prev)
		if a.GetLogTerm() != terms[prev] {
			t.Fatalf("AppendEntries after index %d has prevLogTerm %d, want %d", prev, a.GetLogTerm(), terms[prev])
		}
		n.peer3.rejectAppend(a, prev-1)
	}

	for i, e := range n.peer3.catchUpFrom(term, match)[:4] {
		index := match + 1 + uint64(i)
		if e.GetIndex() != index || e.GetTerm() != terms[index] ||
			index <= 5 && string(e.GetData()) != string(entryData(index, terms[index])) {
			t.Fatalf("AppendEntries to node 3 has entry %v, want the leader's entry at index %d", e, index)
		}
	}

	n.peer3.ackEntries(term, 6)
	n.peer3.awaitCommitIndex(term, 6)
}

// Section 5.4.2: "Only log entries from the leader's current term are committed by counting
// replicas; once an entry from the current term has been committed in this way, then all prior
// entries are committed indirectly because of the Log Matching Property."
func TestPaperCommitNeedsCurrentTermEntry(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2)
	term := n.becomeLeader()
	n.peer3.awaitAppendEntries(term, 3)

	for _, index := range []uint64{2, 3} { // node 3's acks put the term-2 entries on a majority
		n.peer3.ackEntries(term, index)
		if s := n.raftStateOnceIdle(); s.role != leader || s.commitIndex != 1 {
			t.Fatalf("Raft state with old-term entry %d on a majority = %+v, want leader with commit index 1", index, s)
		}
	}

	n.peer3.ackEntries(term, 4) // the leader's first entry of its own term
	if s := n.raftStateOnceIdle(); s.role != leader || s.commitIndex != 4 {
		t.Fatalf("Raft state with a current-term entry on a majority = %+v, want leader with commit index 4", s)
	}
}
