package raftcore

import (
	"errors"
	"math/rand/v2"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// startFollower starts only replica 1 of a three-replica Raft group. entryTerms gives the term of
// each entry in its log, starting at index 2.
func startFollower(t testing.TB, term, commit uint64, entryTerms ...uint64) *testNetwork {
	n := newTestNetwork(t, 3)
	disk := n.nodes[1].durableLog
	disk.hardState = &raftpb.HardState{Term: new(term), Vote: new(uint64(0)), Commit: new(commit)}
	for i, et := range entryTerms {
		disk.entries = append(disk.entries, entryAt(uint64(i)+2, et))
	}

	n.startReplica(1)
	n.processCoreEffects(1)
	n.completeLogWrites(1)
	return n
}

func newRPCHeader(from uint64) *raftv1.Header {
	return &raftv1.Header{GroupId: uint64(testGroup), FromReplica: from, ToReplica: 1, FromNode: from}
}

// stepAndGetResponse steps m and returns etcd/raft's response, or nil if there is none.
func stepAndGetResponse(n *testNetwork, m *raftpb.Message) *raftpb.Message {
	if err := n.core(1).Step(NodeID(m.GetFrom()), m); err != nil {
		n.t.Fatal(err)
	}

	n.queuedMessages = nil
	for n.processCoreEffects(1) || n.completeLogWrites(1) {
	}

	var answer *raftpb.Message
	for _, resp := range n.queuedMessages {
		if IsResponseToRequest(m, resp) {
			if answer != nil {
				n.t.Fatalf("Step(%v) produced two responses, want at most one", m.GetType())
			}
			answer = resp
		}
	}

	return answer
}

func sendAppendEntries(n *testNetwork, req *raftv1.AppendEntriesRequest) (*raftv1.AppendEntriesResponse, error) {
	m, err := n.core(1).FromAppendEntries(req)
	if err != nil {
		return nil, err
	}
	resp := stepAndGetResponse(n, m)
	return n.core(1).ToAppendEntriesResponse(req, m, resp), nil
}

func TestAppendEntriesFollowsPaperFigure2(t *testing.T) {
	// The follower is in term 4 with commit index 3. Its log (index/term) is 1/1 2/2 3/2 4/3.
	for _, row := range []struct {
		name           string
		term           uint64
		prev, prevTerm uint64
		entries        []uint64
		want           *raftv1.AppendEntriesResponse
		last           Index
	}{
		{"a heartbeat", 4, 4, 3, nil, &raftv1.AppendEntriesResponse{Term: 4, Success: true}, 4},
		{"new entries", 5, 4, 3, []uint64{5, 5}, &raftv1.AppendEntriesResponse{Term: 5, Success: true}, 6},
		{"entries that are there", 5, 3, 2, []uint64{3}, &raftv1.AppendEntriesResponse{Term: 5, Success: true}, 4},
		{"a tail that loses", 5, 3, 2, []uint64{5}, &raftv1.AppendEntriesResponse{Term: 5, Success: true}, 4},
		{"an earlier term", 3, 4, 3, []uint64{3}, &raftv1.AppendEntriesResponse{Term: 4}, 4},
		{"a gap", 5, 9, 5, nil, &raftv1.AppendEntriesResponse{Term: 5, ConflictIndex: 5}, 4},
		{"another entry before",
			6, 4, 5, nil, &raftv1.AppendEntriesResponse{Term: 6, ConflictIndex: 4, ConflictTerm: 3}, 4},
		{"the committed and more",
			5, 1, 1, []uint64{2, 2, 5}, &raftv1.AppendEntriesResponse{Term: 5, Success: true}, 4},
		{"only what is committed", 5, 1, 1, []uint64{2}, &raftv1.AppendEntriesResponse{Term: 5, Success: true}, 4},
		{"a heartbeat before the commit", 5, 2, 2, nil, &raftv1.AppendEntriesResponse{Term: 5, Success: true}, 4},
		{"another entry than the committed before",
			5, 2, 1, nil, &raftv1.AppendEntriesResponse{Term: 5, ConflictIndex: 2, ConflictTerm: 2}, 4},
		{"another entry than the committed",
			5, 1, 1, []uint64{2, 4, 5}, &raftv1.AppendEntriesResponse{Term: 5, ConflictIndex: 1}, 4},
		{"an older log than the committed",
			5, 3, 1, nil, &raftv1.AppendEntriesResponse{Term: 5, ConflictIndex: 2, ConflictTerm: 2}, 4},
	} {
		t.Run(row.name, func(t *testing.T) {
			n := startFollower(t, 4, 3, 2, 2, 3)
			req := &raftv1.AppendEntriesRequest{
				Header:       newRPCHeader(2),
				Term:         row.term,
				LeaderId:     2,
				PrevLogIndex: row.prev,
				PrevLogTerm:  row.prevTerm,
				LeaderCommit: 3,
			}

			for _, et := range row.entries {
				req.Entries = append(req.Entries, &raftv1.LogEntry{Term: et, Data: []byte("x")})
			}

			got, err := sendAppendEntries(n, req)
			if err != nil || got.String() != row.want.String() {
				t.Errorf("AppendEntries() = %v, %v, want %v", got, err, row.want)
			}
			if st := n.core(1).Status(); st.LastIndex != row.last || st.Term != max(4, row.term) {
				t.Errorf("Status() after AppendEntries = %+v, want last index %d and term %d",
					st, row.last, max(4, row.term))
			}
		})
	}
}

// A follower that rejects AppendEntries must return the index and term from which the leader should
// retry. The test uses figure 7 of the Raft paper. The follower has log (f), with entry terms 1 1 1
// 2 2 2 3 3 3 3 3. The leader's entry terms are 1 1 1 4 4 5 5 6 6 6.
func TestAppendEntriesReturnsConflictHint(t *testing.T) {
	for _, row := range []struct{ prev, prevTerm, index, term uint64 }{
		{12, 8, 12, 0},
		{11, 6, 7, 3},
		{10, 6, 7, 3},
		{7, 5, 7, 3},
		{6, 5, 4, 2},
		{4, 4, 4, 2},
		{3, 2, 1, 1},
		{2, 2, 1, 1},
	} {
		n := startFollower(t, 7, 1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3)
		got, err := sendAppendEntries(n, &raftv1.AppendEntriesRequest{
			Header:       newRPCHeader(2),
			Term:         8,
			LeaderId:     2,
			PrevLogIndex: row.prev,
			PrevLogTerm:  row.prevTerm,
		})

		want := &raftv1.AppendEntriesResponse{Term: 8, ConflictIndex: row.index, ConflictTerm: row.term}
		if err != nil || got.String() != want.String() {
			t.Errorf("AppendEntries(prev index %d, prev term %d) = %v, %v, want %v",
				row.prev, row.prevTerm, got, err, want)
		}
	}
}

func TestAppendEntriesRejectsInvalidRequests(t *testing.T) {
	for name, row := range map[string]struct {
		change func(*raftv1.AppendEntriesRequest)
		want   Reason
	}{
		"a leader that is not the sender": {func(r *raftv1.AppendEntriesRequest) { r.LeaderId = 3 },
			ReasonSenderIDMismatch},
		"no header": {func(r *raftv1.AppendEntriesRequest) { r.Header = nil },
			ReasonSenderIDMismatch},
		"term 0": {func(r *raftv1.AppendEntriesRequest) { r.Term = 0 }, ReasonInvalidTerm},
		"a nil entry": {
			func(r *raftv1.AppendEntriesRequest) { r.Entries = []*raftv1.LogEntry{nil} },
			ReasonNilMessageOrEntry,
		},
		"an entry elsewhere": {
			func(r *raftv1.AppendEntriesRequest) { r.Entries = []*raftv1.LogEntry{{Term: 5, Index: 9}} },
			ReasonInvalidEntryIndex,
		},
		"a bad entry below the commit": {func(r *raftv1.AppendEntriesRequest) {
			r.PrevLogIndex, r.PrevLogTerm, r.Entries = 1, 1, []*raftv1.LogEntry{{}}
		}, ReasonInvalidEntryTerm},
		"a term that has another leader's entry": {func(r *raftv1.AppendEntriesRequest) {
			r.Term = 4
			r.PrevLogIndex = 3
			r.PrevLogTerm = 1
		}, ReasonConflictsWithCommitted},
	} {
		n := startFollower(t, 4, 3, 2, 4, 4)
		req := &raftv1.AppendEntriesRequest{
			Header:       newRPCHeader(2),
			Term:         5,
			LeaderId:     2,
			PrevLogIndex: 4,
			PrevLogTerm:  4,
		}

		row.change(req)
		before := n.core(1).Status()
		if _, err := n.core(1).FromAppendEntries(req); !errors.Is(err, rejectionErrorFor(row.want)) {
			t.Errorf("%s: FromAppendEntries() = %v, want rejection reason %s", name, err, row.want)
		}
		if n.core(1).Status() != before {
			t.Errorf("%s: Status() after the rejection = %+v, want it unchanged: %+v", name, n.core(1).Status(), before)
		}
	}
}

// A replica must reject an AppendEntries request that overlaps a committed entry which is not in
// Storage yet, because it cannot compare the two. An entry can be in that state until the next call
// to Effects.
func TestAppendRejectedWhileCommittedEntryUnstored(t *testing.T) {
	n := startFollower(t, 4, 3, 2, 2, 3)
	app := newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) {
		withPosition(4, 3)(m)
		m.Term, m.Commit, m.Entries = new(uint64(5)), new(uint64(5)), []*raftpb.Entry{entryAt(5, 5)}
	})
	if err := n.core(1).Step(2, app); err != nil {
		t.Fatal(err)
	}

	req := &raftv1.AppendEntriesRequest{
		Header:       newRPCHeader(2),
		Term:         5,
		LeaderId:     2,
		PrevLogIndex: 4,
		PrevLogTerm:  3,
		Entries:      []*raftv1.LogEntry{{Term: 4}},
	}

	if _, err := n.core(1).FromAppendEntries(req); !errors.Is(err, rejectionErrorFor(ReasonLogWritePending)) {
		t.Errorf("FromAppendEntries(overlapping an unstored committed entry) = %v, want ReasonLogWritePending", err)
	}
}

func TestRequestVoteFollowsPaperFigure2(t *testing.T) {
	for _, row := range []struct {
		name     string
		req      *raftv1.RequestVoteRequest
		want     *raftv1.RequestVoteResponse
		term     uint64
		votedFor uint64
	}{
		{"a candidate that is up to date", &raftv1.RequestVoteRequest{Term: 5, LastLogIndex: 4, LastLogTerm: 3},
			&raftv1.RequestVoteResponse{Term: 5, VoteGranted: true}, 5, 2},
		{"a longer log", &raftv1.RequestVoteRequest{Term: 5, LastLogIndex: 3, LastLogTerm: 3},
			&raftv1.RequestVoteResponse{Term: 5, CommitIndex: 3, CommitTerm: 2}, 5, 0},
		{"a later log", &raftv1.RequestVoteRequest{Term: 5, LastLogIndex: 9, LastLogTerm: 2},
			&raftv1.RequestVoteResponse{Term: 5, CommitIndex: 3, CommitTerm: 2}, 5, 0},
		{"an earlier term", &raftv1.RequestVoteRequest{Term: 3, LastLogIndex: 9, LastLogTerm: 3},
			&raftv1.RequestVoteResponse{Term: 4}, 4, 0},
		{"a pre-vote changes nothing",
			&raftv1.RequestVoteRequest{Term: 5, LastLogIndex: 4, LastLogTerm: 3, PreVote: true},
			&raftv1.RequestVoteResponse{Term: 4, VoteGranted: true}, 4, 0},
		{"a pre-vote that fails", &raftv1.RequestVoteRequest{Term: 5, LastLogIndex: 3, LastLogTerm: 3, PreVote: true},
			&raftv1.RequestVoteResponse{Term: 4, CommitIndex: 3, CommitTerm: 2}, 4, 0},
		{"by transfer", &raftv1.RequestVoteRequest{Term: 5, LastLogIndex: 4, LastLogTerm: 3, LeadershipTransfer: true},
			&raftv1.RequestVoteResponse{Term: 5, VoteGranted: true}, 5, 2},
	} {
		t.Run(row.name, func(t *testing.T) {
			n := startFollower(t, 4, 3, 2, 2, 3)
			row.req.Header = newRPCHeader(2)
			row.req.CandidateId = 2
			m, err := n.core(1).FromRequestVote(row.req)
			if err != nil {
				t.Fatal(err)
			}

			resp := stepAndGetResponse(n, m)
			if got := ToRequestVoteResponse(m, resp, n.core(1).Status().Term); got.String() != row.want.String() {
				t.Errorf("RequestVote() = %v, want %v", got, row.want)
			}
			if st := n.core(1).Status(); st.Term != row.term || st.Vote != row.votedFor {
				t.Errorf("Status() after RequestVote = %+v, want term %d and vote %d", st, row.term, row.votedFor)
			}
		})
	}
}

func TestRequestVoteDeniedDuringLeaderLease(t *testing.T) {
	n := startFollower(t, 4, 3, 2, 2, 3)
	if _, err := sendAppendEntries(n, &raftv1.AppendEntriesRequest{
		Header:       newRPCHeader(2),
		Term:         5,
		LeaderId:     2,
		PrevLogIndex: 4,
		PrevLogTerm:  3,
	}); err != nil {
		t.Fatal(err)
	}

	m, err := n.core(1).FromRequestVote(&raftv1.RequestVoteRequest{
		Header:       newRPCHeader(3),
		CandidateId:  3,
		Term:         6,
		LastLogIndex: 9,
		LastLogTerm:  5,
	})
	if err != nil {
		t.Fatal(err)
	}

	resp := stepAndGetResponse(n, m)
	got := ToRequestVoteResponse(m, resp, n.core(1).Status().Term)
	if resp != nil || got.GetVoteGranted() || got.GetTerm() != 5 {
		t.Errorf("RequestVote() during the leader lease = %v (etcd/raft response %v), want a denial in term 5 and no "+
			"etcd/raft response", got, resp)
	}
}

func TestRequestVoteRejectsInvalidRequests(t *testing.T) {
	c := startFollower(t, 4, 3, 2, 2, 3).core(1)
	for want, req := range map[Reason]*raftv1.RequestVoteRequest{
		ReasonSenderIDMismatch: {Header: newRPCHeader(3), CandidateId: 2, Term: 5},
		ReasonInvalidTerm:      {Header: newRPCHeader(2), CandidateId: 2},
		ReasonInvalidLogTerm:   {Header: newRPCHeader(2), CandidateId: 2, Term: 5, LastLogIndex: 9, LastLogTerm: 6},
		ReasonInvalidContext: {
			Header:             newRPCHeader(2),
			CandidateId:        2,
			Term:               5,
			PreVote:            true,
			LeadershipTransfer: true,
		},
	} {
		if _, err := c.FromRequestVote(req); !errors.Is(err, rejectionErrorFor(want)) {
			t.Errorf("FromRequestVote(%v) = %v, want rejection reason %s", req, err, want)
		}
	}
}

// A leader that uses the Raft paper's AppendEntries RPC must be able to repair any divergent
// follower log. The follower must never acknowledge an entry that it lacks.
func TestAppendEntriesRepairsDivergentLogs(t *testing.T) {
	const pairs = 3000
	random := rand.New(rand.NewPCG(1, 2))
	rounds := 0
	for range pairs {
		leader, log, commit, term := randomLogPair(random)
		n := startFollower(t, term-1, commit, log...)
		rounds += replicateUntilLogsMatch(t, random, n, leader, term, commit)
	}
	t.Logf("%d pairs, %.1f RPCs each", pairs, float64(rounds)/pairs)
}

// randomLogPair returns a leader's log and a follower's log. Each log is a list of entry terms,
// starting at index 2. The logs match at least up to index commit. The result term is the leader's
// current term.
func randomLogPair(random *rand.Rand) (leader, log []uint64, commit, term uint64) {
	grow := func(log []uint64, t uint64, n int, jump uint64) ([]uint64, uint64) {
		for range n {
			if random.IntN(3) == 0 {
				t += jump
			}
			log = append(log, t)
		}
		return log, t
	}

	// After the logs diverge, the leader's entries get even terms and the follower's entries odd
	// terms. A term has only one leader, so the two logs must not hold different entries of the
	// same term.
	shared, t := grow(nil, 1, random.IntN(10), 1)
	even, odd := t+2-t%2, t+1+t%2
	commit = 1 + uint64(random.IntN(len(shared)+1))

	leader, last := grow(append([]uint64{}, shared...), even, random.IntN(10), 2)
	log, other := grow(append([]uint64{}, shared...), odd, random.IntN(10), 2)
	return leader, log, commit, max(last, other) + 2 - max(last, other)%2
}

func replicateUntilLogsMatch(
	t *testing.T, random *rand.Rand, n *testNetwork, leader []uint64, term, commit uint64,
) (rounds int) {
	// Complete the leader's log, which is given as a list of entry terms. Add the entry at index 1
	// (term 1), and a last entry of the leader's own term.
	leader = append(append([]uint64{1}, leader...), term)
	termAt := func(i uint64) uint64 { return leader[i-1] }
	last := uint64(len(leader))
	for next := uint64(2 + random.IntN(len(leader)-1)); ; rounds++ {
		if rounds > 100 {
			t.Fatalf("logs did not converge within 100 AppendEntries rounds: leader %v, follower %s",
				leader, describeEntries(n.nodes[1].log.entries))
		}

		req := &raftv1.AppendEntriesRequest{
			Header:       newRPCHeader(2),
			Term:         term,
			LeaderId:     2,
			PrevLogIndex: next - 1,
			PrevLogTerm:  termAt(next - 1),
			LeaderCommit: commit,
		}

		for i := next; i <= min(last, next+uint64(random.IntN(6))); i++ {
			req.Entries = append(req.Entries, &raftv1.LogEntry{Term: termAt(i), Data: []byte("x")})
		}

		got, err := sendAppendEntries(n, req)
		if err != nil {
			t.Fatal(err)
		}
		if !got.GetSuccess() {
			next = nextIndexAfterReject(t, leader, next, got)
			continue
		}

		match := req.PrevLogIndex + uint64(len(req.Entries))
		for i := uint64(1); i <= match; i++ {
			if own, err := n.nodes[1].durableLog.Term(i); err != nil || own != termAt(i) {
				t.Fatalf("on-disk term of acknowledged entry %d = %d, %v, want the leader's term", i, own, err)
			}
		}

		next = match + 1
		if match == last {
			return rounds + 1
		}
	}
}

// nextIndexAfterReject returns the leader's next index after a rejection, using the optimization in
// section 5.3 of the Raft paper.
func nextIndexAfterReject(t *testing.T, leader []uint64, next uint64, got *raftv1.AppendEntriesResponse) uint64 {
	to := got.GetConflictIndex()
	for i := uint64(len(leader)); i > 0 && got.GetConflictTerm() != 0; i-- {
		if leader[i-1] == got.GetConflictTerm() {
			to = i + 1
			break
		}
	}

	if to >= next || to == 0 {
		t.Fatalf("next index after rejection %v = %d, want above 0 and below %d", got, to, next)
	}
	return max(2, to)
}
