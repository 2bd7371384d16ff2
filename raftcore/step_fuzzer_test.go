package raftcore

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// stepFuzzer drives one replica with peer messages and local actions chosen by the bytes of a fuzz
// input. Most message fields are close to the replica's own term and indexes, because distant
// values would fail the first validation check.
type stepFuzzer struct {
	t         testing.TB
	net       *testNetwork
	fuzzInput []byte
	// appliedStateCheckpoints holds the applied index and membership after each round of applied
	// entries. A restart resumes from the latest checkpoint at or below the commit index on disk.
	appliedStateCheckpoints []appliedCheckpoint
	// votesByTerm maps each term to the candidate for which the replica voted. The map survives
	// restarts of the replica.
	votesByTerm map[uint64]uint64
	// sentMessages holds the messages that the replica has sent since the slice was last cleared.
	sentMessages []*raftpb.Message
	// These counters record how often the fuzz input caused each kind of event, so that tests can
	// check that all kinds occur.
	messagesStepped, electionsWon, confChangesApplied  int
	snapshotsInstalled, restartCount, rpcResponseCount int
	rejectionCounts                                    [reasonCount]int
}

type appliedCheckpoint struct {
	appliedIndex Index
	conf         *raftpb.ConfState
}

// initialLogStates and initialConfStates list the states in which the fuzzed replica can start. An
// element of initialLogStates holds the position at which the log was truncated, and the current
// term. An element of initialConfStates is a membership.
var (
	initialLogStates = []struct {
		cut  Position
		term uint64
	}{
		{Position{1, 1}, 1},
		{Position{1, 1}, 1},
		{Position{1, 1}, 1},
		{Position{1, 1}, 1},
		{Position{1, 1}, 7},
		{Position{3, 2}, 3},
		{Position{1 << 40, 1 << 33}, 1 << 33},
		{Position{5, termMax - 3}, termMax - 2},
		{Position{indexMax - 9, 3}, 4},
		{Position{indexMax, termMax}, termMax},
	}
	initialConfStates = []*raftpb.ConfState{
		{Voters: []uint64{1, 2, 3}},
		{Voters: []uint64{1, 2, 3}},
		{Voters: []uint64{1, 2, 3}},
		{Voters: []uint64{1, 2, 3}},
		{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}},
		{Voters: []uint64{1}},
		{Voters: []uint64{2, 3}, Learners: []uint64{1}},
		{Voters: []uint64{1, 2, 4}, VotersOutgoing: []uint64{1, 2, 3}, LearnersNext: []uint64{3}},
	}
)

func newStepFuzzer(t testing.TB, input []byte) *stepFuzzer {
	h := &stepFuzzer{t: t, net: newTestNetwork(t, 3), fuzzInput: input, votesByTerm: map[uint64]uint64{}}
	birth := initialLogStates[int(h.nextByte())%len(initialLogStates)]
	conf := initialConfStates[int(h.nextByte())%len(initialConfStates)]
	node := h.net.nodes[1]
	node.durableLog.lastCompacted = birth.cut
	node.appliedIndex = birth.cut.Index
	node.durableLog.hardState = &raftpb.HardState{
		Term:   new(birth.term),
		Vote:   new(uint64(0)),
		Commit: new(uint64(birth.cut.Index)),
	}

	node.durableLog.conf = raftpb.EnsureConfState(conf)
	h.appliedStateCheckpoints = []appliedCheckpoint{{birth.cut.Index, node.durableLog.conf}}
	h.net.adjustConfig = func(c *Config) {
		c.Members = membersOf(node.durableLog.conf)
		c.EntryBytesMax = 1 << 10
		c.IsSnapshotReceived = func(p Position) bool { return p.Index%8 != 5 }
		c.IsReplicaInMetadata = func(r ReplicaID, n NodeID) bool { return r == 4 && n == 4 }
	}

	h.net.startReplica(1)
	switch h.nextByte() % 4 {
	case 1:
		h.must(h.core().Campaign())
	case 2, 3:
		h.winElection()
	}

	return h
}

// membersOf maps each replica in conf to the node with the same number.
func membersOf(conf *raftpb.ConfState) map[ReplicaID]NodeID {
	members := map[ReplicaID]NodeID{}
	for _, ids := range [][]uint64{conf.Voters, conf.Learners, conf.VotersOutgoing, conf.LearnersNext} {
		for _, id := range ids {
			members[ReplicaID(id)] = NodeID(id)
		}
	}
	return members
}

func (h *stepFuzzer) nextByte() byte {
	if len(h.fuzzInput) == 0 {
		return 0
	}
	b := h.fuzzInput[0]
	h.fuzzInput = h.fuzzInput[1:]
	return b
}

func (h *stepFuzzer) shouldInjectRareFault() bool { return h.nextByte() == 1 }

func (h *stepFuzzer) run() {
	for len(h.fuzzInput) > 0 && !h.core().Status().QuarantinedForLogLoss {
		before := h.core().Status()
		conf := h.core().ConfState()
		restarted := h.restartCount
		h.runRandomAction()
		if h.core().ConfState() != conf {
			h.confChangesApplied++
		}

		after := h.core().Status()
		if h.restartCount == restarted &&
			(after.Term < before.Term || after.Commit < before.Commit || after.Applied < before.Applied) {
			h.t.Fatalf("Status() went from %+v to %+v without a restart, want no decrease in Term, Commit or Applied",
				before, after)
		}
	}
}

func (h *stepFuzzer) core() *Core { return h.net.core(1) }

func (h *stepFuzzer) runRandomAction() {
	c := h.core()
	switch h.nextByte() % 24 {
	case 0:
		h.processCoreEffects()
	case 1:
		h.completeOldestWrite()
	case 2:
		for range h.nextByte() % 12 {
			c.Tick()
		}
	case 3:
		h.must(c.Campaign())
	case 4:
		h.failOnUnexpectedError(c.Propose([][]byte{make([]byte, int(h.nextByte())*5), {}}), ErrNotLeader,
			ErrProposalDropped, ErrEntryTooLarge)
	case 5:
		h.failOnUnexpectedError(c.ReadIndex(uint64(h.nextByte())), ErrNotLeader)
	case 6:
		c.ReportUnreachable(ReplicaID(h.nextByte() % 5))
		c.ReportSnapshot(ReplicaID(h.nextByte()%5), h.nextByte()%2 == 0)
		h.failOnUnexpectedError(c.TransferLeader(ReplicaID(h.nextByte()%5)), ErrNotLeader, ErrInvalidTransferTarget)
	case 7:
		h.runUntilIdle()
	case 8:
		h.winElection()
	case 9:
		h.must(c.ForgetLeader())
	case 10:
		if h.nextByte()%4 == 0 {
			h.restart()
		}
	case 11, 12:
		h.sendRandomRaftRPC()
	default:
		h.stepMessage(h.randomMessage())
	}
}

// runUntilIdle processes effects and writes until none are left.
func (h *stepFuzzer) runUntilIdle() {
	for h.processCoreEffects() || len(h.net.nodes[1].queuedLogWrites) > 0 {
		h.completeOldestWrite()
	}
}

// restart crashes and restarts the replica. The replica keeps its synced log. Its applied state
// rolls back to the commit index in that log, or to an earlier index.
func (h *stepFuzzer) restart() {
	node := h.net.nodes[1]
	h.net.crashReplica(1)
	last := slices.IndexFunc(h.appliedStateCheckpoints, func(p appliedCheckpoint) bool {
		return p.appliedIndex > Index(node.durableLog.hardState.GetCommit())
	})
	if last > 0 {
		h.appliedStateCheckpoints = h.appliedStateCheckpoints[:last]
	}

	at := h.appliedStateCheckpoints[len(h.appliedStateCheckpoints)-1]
	node.appliedIndex = at.appliedIndex
	node.durableLog.conf = at.conf
	h.net.startReplica(1)
	h.restartCount++
}

// winElection campaigns and has every member grant its vote.
func (h *stepFuzzer) winElection() {
	h.must(h.core().Campaign())
	for _, kind := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
		h.runUntilIdle()
		members := h.core().Members()
		for _, r := range slices.Sorted(maps.Keys(members)) {
			st := h.core().Status()
			if term := st.Term; r != 1 && (st.Role == PreCandidate || st.Role == Candidate) {
				if st.Role == PreCandidate {
					term++
				}
				m := newMessage(raftMessageFields{kind: kind, from: uint64(r), to: 1, term: term})
				h.failOnUnexpectedError(h.core().Step(members[r], m), rejectionErrorFor(ReasonSenderNotMember),
					rejectionErrorFor(ReasonInvalidTerm))
			}
		}
	}

	if h.core().Status().Role == Leader {
		h.electionsWon++
	}
}

// processCoreEffects handles the replica's pending work (one call to Core.Effects), as
// testNetwork.processCoreEffects does. In addition, it installs snapshots and saves the applied
// state for later restarts. It also checks that the Core and the log agree on the last index.
func (h *stepFuzzer) processCoreEffects() bool {
	node := h.net.nodes[1]
	some := h.net.processCoreEffects(1)
	if n := len(node.queuedLogWrites); some && n > 0 && node.queuedLogWrites[n-1].Snapshot != nil {
		node.appliedIndex = Index(node.queuedLogWrites[n-1].GetSnapshot().GetMetadata().GetIndex())
		h.core().SetMembers(membersOf(node.log.conf))
		h.snapshotsInstalled++
	}

	if node.appliedIndex > h.appliedStateCheckpoints[len(h.appliedStateCheckpoints)-1].appliedIndex {
		h.appliedStateCheckpoints = append(h.appliedStateCheckpoints, appliedCheckpoint{
			node.appliedIndex, h.core().ConfState(),
		})
	}

	last, err := node.log.LastIndex()
	if err != nil || Index(last) != h.core().Status().LastIndex || h.core().lastIndexLowerBound != Index(last) {
		h.t.Fatalf("Core has last index %d and lower bound %d, want both at the log's last index %d (error %v)",
			h.core().Status().LastIndex, h.core().lastIndexLowerBound, last, err)
	}

	for _, m := range h.net.queuedMessages {
		h.recordSentMessage(m)
	}

	h.net.queuedMessages = nil
	h.net.trace.Reset()
	return some
}

// completeOldestWrite completes the oldest pending write and delivers its responses.
func (h *stepFuzzer) completeOldestWrite() {
	node := h.net.nodes[1]
	if len(node.queuedLogWrites) == 0 {
		return
	}

	w := node.queuedLogWrites[0]
	node.queuedLogWrites = node.queuedLogWrites[1:]
	node.writeToDisk([]queuedLogWrite{w})
	for _, r := range w.GetResponses() {
		h.recordSentMessage(r)
		if ReplicaID(r.GetTo()) == 1 {
			h.must(h.core().StepLocal(r))
		}
	}
}

// recordSentMessage records an outgoing message and checks that the replica votes at most once per
// term, even across restarts.
func (h *stepFuzzer) recordSentMessage(m *raftpb.Message) {
	h.sentMessages = append(h.sentMessages, m)
	if m.GetType() != raftpb.MsgVoteResp || m.GetReject() {
		return
	}
	if to, twice := h.votesByTerm[m.GetTerm()]; twice && to != m.GetTo() {
		h.t.Fatalf("replica voted for %d and %d in term %d, want one vote per term", to, m.GetTo(), m.GetTerm())
	}
	h.votesByTerm[m.GetTerm()] = m.GetTo()
}

// capturedReplicaState is a comparable copy of the replica's visible state, excluding its log.
type capturedReplicaState struct {
	status                                          Status
	hasReady                                        bool
	lastIndexLowerBound, lastIndex, commitIndex     Index
	lastApplied                                     Position
	readIndexSeq                                    uint64
	conf                                            *raftpb.ConfState
	memberCount, checkpointCount, pendingWriteCount int
	progress                                        [8]tracker.Progress
}

func (h *stepFuzzer) captureState() capturedReplicaState {
	c := h.core()
	s := capturedReplicaState{
		status:              c.Status(),
		hasReady:            c.rawNode.HasReady(),
		lastIndexLowerBound: c.lastIndexLowerBound,
		lastIndex:           c.cachedLastIndex,
		commitIndex:         c.cachedCommitIndex,
		lastApplied:         c.lastApplied,
		readIndexSeq:        c.lastReadIndexSeq,
		conf:                c.confState,
		memberCount:         len(c.members),
		checkpointCount:     len(h.appliedStateCheckpoints),
		pendingWriteCount:   len(h.net.nodes[1].queuedLogWrites),
	}

	c.rawNode.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id < uint64(len(s.progress)) {
			s.progress[id] = p
		}
	})
	return s
}

// stepMessage passes m to Core.Step and reports whether m passed validation. The sending node has
// the same ID as the sending replica.
func (h *stepFuzzer) stepMessage(m *raftpb.Message) bool {
	before := h.captureState()
	err := h.core().Step(NodeID(m.GetFrom()), m)
	if err == nil {
		h.messagesStepped++
		return true
	}
	if !errors.Is(err, ErrReplicaQuarantined) {
		h.checkRejection(err, before)
	}
	return false
}

func (h *stepFuzzer) checkRejection(err error, before capturedReplicaState) {
	var refusal *RejectionError
	if !errors.As(err, &refusal) {
		h.t.Fatalf("message failed with %v, want a RejectionError", err)
	}
	h.rejectionCounts[refusal.Reason]++
	if after := h.captureState(); after != before {
		h.t.Fatalf("replica state after rejection %q = %+v, want it unchanged: %+v", err, after, before)
	}
}

// sendRandomRaftRPC waits until the replica is idle, and sends it one AppendEntries or RequestVote
// RPC. It checks that the response agrees with the state on the replica's disk.
func (h *stepFuzzer) sendRandomRaftRPC() {
	h.runUntilIdle()
	before := h.captureState()
	kind := h.nextByte() % 2
	var m *raftpb.Message
	var err error

	app := h.randomAppendEntries()
	vote := h.randomRequestVote()
	if kind == 0 {
		m, err = h.core().FromAppendEntries(app)
	} else {
		m, err = h.core().FromRequestVote(vote)
	}

	if err != nil {
		h.checkRejection(err, before)
		return
	}
	if !h.stepMessage(m) {
		return
	}

	h.sentMessages = nil
	h.runUntilIdle()
	var resp *raftpb.Message
	i := slices.IndexFunc(h.sentMessages, func(r *raftpb.Message) bool { return IsResponseToRequest(m, r) })
	if i >= 0 {
		resp = h.sentMessages[i]
		h.rpcResponseCount++
	}

	if kind == 0 {
		h.checkAppendResponse(app, h.core().ToAppendEntriesResponse(app, m, resp))
	} else {
		h.checkVoteResponse(vote, ToRequestVoteResponse(m, resp, h.core().Status().Term))
	}
}

// checkAppendResponse checks an AppendEntries response. After a success, the entries must be on
// disk with the leader's terms. After a rejection, the conflict index must make the leader retry
// from an earlier entry.
func (h *stepFuzzer) checkAppendResponse(req *raftv1.AppendEntriesRequest, a *raftv1.AppendEntriesResponse) {
	if !a.GetSuccess() {
		if a.GetConflictIndex() > max(1, req.GetPrevLogIndex()) ||
			a.GetConflictTerm() > 0 && a.GetConflictIndex() == 0 {
			h.t.Fatalf("AppendEntries(%v) = %v, want a conflict index at most max(1, PrevLogIndex), "+
				"and nonzero with a conflict term", req, a)
		}
		return
	}

	for i, e := range req.GetEntries() {
		term, err := h.net.nodes[1].durableLog.Term(req.GetPrevLogIndex() + 1 + uint64(i))
		if !errors.Is(err, raft.ErrCompacted) && (err != nil || term != e.GetTerm()) {
			h.t.Fatalf("AppendEntries(%v) succeeded, but the on-disk term of its entry %d = %d, %v, want %d",
				req, i, term, err, e.GetTerm())
		}
	}
}

func (h *stepFuzzer) checkVoteResponse(req *raftv1.RequestVoteRequest, a *raftv1.RequestVoteResponse) {
	hard := h.net.nodes[1].durableLog.hardState
	if a.GetVoteGranted() && !req.GetPreVote() &&
		(hard.GetVote() != req.GetCandidateId() || hard.GetTerm() != req.GetTerm()) {
		h.t.Fatalf("RequestVote(%v) was granted with on-disk hard state %v, want the request's term and candidate",
			req, hard)
	}
}

func (h *stepFuzzer) must(err error) {
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *stepFuzzer) failOnUnexpectedError(err error, expected ...error) {
	for _, e := range expected {
		if errors.Is(err, e) {
			return
		}
	}
	h.must(err)
}
