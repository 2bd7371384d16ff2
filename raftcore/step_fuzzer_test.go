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
// input, the program. Most fields are close to the replica's own values, because distant ones would
// fail the first validation check.
type stepFuzzer struct {
	t       testing.TB
	net     *testNetwork
	program []byte
	// checkpoints holds the past states of the state machine. A restart resumes from the latest one
	// that the durable commit index covers.
	checkpoints []checkpoint
	// votes maps each term to the candidate that was granted the vote. It survives restarts.
	votes map[uint64]uint64
	// sent holds the messages that the replica has sent since the slice was last cleared.
	sent []*raftpb.Message
	// These counters measure what the program has exercised.
	stepped, termsLed, reconfigured, restored, restarted, rpcResponses int
	refusals                                                           [reasonCount]int
}

type checkpoint struct {
	applied Index
	conf    *raftpb.ConfState
}

// initialLogs and initialConfs are the log positions and memberships that a run can start from.
var (
	initialLogs = []struct {
		cut  Position
		term uint64
	}{
		{Position{1, 1}, 1}, {Position{1, 1}, 1}, {Position{1, 1}, 1}, {Position{1, 1}, 1}, {Position{1, 1}, 7}, {Position{3, 2}, 3},
		{Position{1 << 40, 1 << 33}, 1 << 33}, {Position{5, termMax - 3}, termMax - 2}, {Position{indexMax - 9, 3}, 4},
		{Position{indexMax, termMax}, termMax},
	}
	initialConfs = []*raftpb.ConfState{
		{Voters: []uint64{1, 2, 3}}, {Voters: []uint64{1, 2, 3}}, {Voters: []uint64{1, 2, 3}}, {Voters: []uint64{1, 2, 3}}, {Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}, {Voters: []uint64{1}},
		{Voters: []uint64{2, 3}, Learners: []uint64{1}}, {Voters: []uint64{1, 2, 4}, VotersOutgoing: []uint64{1, 2, 3}, LearnersNext: []uint64{3}},
	}
)

func newStepFuzzer(t testing.TB, program []byte) *stepFuzzer {
	h := &stepFuzzer{t: t, net: newTestNetwork(t, 3), program: program, votes: map[uint64]uint64{}}
	birth, conf := initialLogs[int(h.byte())%len(initialLogs)], initialConfs[int(h.byte())%len(initialConfs)]
	node := h.net.nodes[1]
	node.disk.compacted, node.applied = birth.cut, birth.cut.Index
	node.disk.hard = &raftpb.HardState{Term: new(birth.term), Vote: new(uint64(0)), Commit: new(uint64(birth.cut.Index))}
	node.disk.conf = raftpb.EnsureConfState(conf)
	h.checkpoints = []checkpoint{{birth.cut.Index, node.disk.conf}}
	h.net.configure = func(c *Config) {
		c.Members = membersOf(node.disk.conf)
		c.EntryBytesMax = 1 << 10
		c.Staged = func(p Position) bool { return p.Index%8 != 5 }
		c.Vouch = func(r ReplicaID, n NodeID) bool { return r == 4 && n == 4 }
	}
	h.net.start(1)
	switch h.byte() % 4 {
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

func (h *stepFuzzer) byte() byte {
	if len(h.program) == 0 {
		return 0
	}
	b := h.program[0]
	h.program = h.program[1:]
	return b
}

func (h *stepFuzzer) rarely() bool { return h.byte() == 1 }

func (h *stepFuzzer) run() {
	for len(h.program) > 0 && !h.core().Status().Quarantined {
		before, conf, restarted := h.core().Status(), h.core().ConfState(), h.restarted
		h.randomAction()
		if h.core().ConfState() != conf {
			h.reconfigured++
		}
		if after := h.core().Status(); h.restarted == restarted && (after.Term < before.Term || after.Commit < before.Commit || after.Applied < before.Applied) {
			h.t.Fatalf("went back: %+v, then %+v", before, after)
		}
	}
}

func (h *stepFuzzer) core() *Core { return h.net.core(1) }

func (h *stepFuzzer) randomAction() {
	c := h.core()
	switch h.byte() % 24 {
	case 0:
		h.handleEffects()
	case 1:
		h.syncOne()
	case 2:
		for range h.byte() % 12 {
			c.Tick()
		}
	case 3:
		h.must(c.Campaign())
	case 4:
		h.tolerate(c.Propose([][]byte{make([]byte, int(h.byte())*5), {}}), ErrNotLeader, ErrDropped, ErrTooLarge)
	case 5:
		h.tolerate(c.ReadIndex(uint64(h.byte())), ErrNotLeader)
	case 6:
		c.ReportUnreachable(ReplicaID(h.byte() % 5))
		c.ReportSnapshot(ReplicaID(h.byte()%5), h.byte()%2 == 0)
		h.tolerate(c.TransferLeader(ReplicaID(h.byte()%5)), ErrNotLeader, ErrNoSuccessor)
	case 7:
		h.drain()
	case 8:
		h.winElection()
	case 9:
		h.must(c.ForgetLeader())
	case 10:
		if h.byte()%4 == 0 {
			h.restart()
		}
	case 11, 12:
		h.sendRPC()
	default:
		h.step(h.message())
	}
}

// drain processes effects and writes until none are left.
func (h *stepFuzzer) drain() {
	for h.handleEffects() || len(h.net.nodes[1].pendingWrites) > 0 {
		h.syncOne()
	}
}

// restart crashes and restarts the replica, keeping only its synced log and the state applied from
// it.
func (h *stepFuzzer) restart() {
	node := h.net.nodes[1]
	h.net.crash(1)
	last := slices.IndexFunc(h.checkpoints, func(p checkpoint) bool { return p.applied > Index(node.disk.hard.GetCommit()) })
	if last > 0 {
		h.checkpoints = h.checkpoints[:last]
	}
	at := h.checkpoints[len(h.checkpoints)-1]
	node.applied, node.disk.conf = at.applied, at.conf
	h.net.start(1)
	h.restarted++
}

// winElection campaigns and has every member grant its vote.
func (h *stepFuzzer) winElection() {
	h.must(h.core().Campaign())
	for _, kind := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
		h.drain()
		members := h.core().Members()
		for _, r := range slices.Sorted(maps.Keys(members)) {
			st := h.core().Status()
			if term := st.Term; r != 1 && (st.Role == PreCandidate || st.Role == Candidate) {
				if st.Role == PreCandidate {
					term++
				}
				m := newMessage(messageFields{kind: kind, from: uint64(r), to: 1, term: term})
				h.tolerate(h.core().Step(members[r], m), refuse(ReasonNotMember), refuse(ReasonTerm))
			}
		}
	}
	if h.core().Status().Role == Leader {
		h.termsLed++
	}
}

// handleEffects wraps testNetwork.handleEffects. It also installs snapshots, records checkpoints
// and checks the Core's last index.
func (h *stepFuzzer) handleEffects() bool {
	node := h.net.nodes[1]
	some := h.net.handleEffects(1)
	if n := len(node.pendingWrites); some && n > 0 && node.pendingWrites[n-1].Snapshot != nil {
		node.applied = Index(node.pendingWrites[n-1].GetSnapshot().GetMetadata().GetIndex())
		h.core().SetMembers(membersOf(node.log.conf))
		h.restored++
	}
	if node.applied > h.checkpoints[len(h.checkpoints)-1].applied {
		h.checkpoints = append(h.checkpoints, checkpoint{node.applied, h.core().ConfState()})
	}
	if last, err := node.log.LastIndex(); err != nil || Index(last) != h.core().Status().Last || h.core().lastIndexFloor != Index(last) {
		h.t.Fatalf("the log ends at %d, but the core has last index %d and floor %d", last, h.core().Status().Last, h.core().lastIndexFloor)
	}
	for _, m := range h.net.queue {
		h.recordSent(m)
	}
	h.net.queue = nil
	h.net.trace.Reset()
	return some
}

// syncOne completes the oldest pending write.
func (h *stepFuzzer) syncOne() {
	node := h.net.nodes[1]
	if len(node.pendingWrites) == 0 {
		return
	}
	w := node.pendingWrites[0]
	node.pendingWrites = node.pendingWrites[1:]
	node.write([]testWrite{w})
	for _, r := range w.GetResponses() {
		h.recordSent(r)
		if ReplicaID(r.GetTo()) == 1 {
			h.must(h.core().StepLocal(r))
		}
	}
}

// recordSent records an outgoing message and checks that the replica votes at most once per term,
// even across restarts.
func (h *stepFuzzer) recordSent(m *raftpb.Message) {
	h.sent = append(h.sent, m)
	if m.GetType() != raftpb.MsgVoteResp || m.GetReject() {
		return
	}
	if to, twice := h.votes[m.GetTerm()]; twice && to != m.GetTo() {
		h.t.Fatalf("voted for %d and %d in term %d", to, m.GetTo(), m.GetTerm())
	}
	h.votes[m.GetTerm()] = m.GetTo()
}

// observedState is a comparable copy of the replica's visible state, excluding its log.
type observedState struct {
	status                       Status
	hasReady                     bool
	lastIndexFloor, last, commit Index
	applied                      Position
	round                        uint64
	conf                         *raftpb.ConfState
	members, checkpoints, queued int
	progress                     [8]tracker.Progress
}

func (h *stepFuzzer) observe() observedState {
	c := h.core()
	s := observedState{
		status: c.Status(), hasReady: c.rn.HasReady(), lastIndexFloor: c.lastIndexFloor, last: c.emittedLast, commit: c.emittedCommit, applied: c.applied,
		round: c.readRound, conf: c.conf, members: len(c.members), checkpoints: len(h.checkpoints), queued: len(h.net.nodes[1].pendingWrites),
	}
	c.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id < uint64(len(s.progress)) {
			s.progress[id] = p
		}
	})
	return s
}

// step steps m as if it came from its sender's own node, and reports whether it passed validation.
func (h *stepFuzzer) step(m *raftpb.Message) bool {
	before := h.observe()
	err := h.core().Step(NodeID(m.GetFrom()), m)
	if err == nil {
		h.stepped++
		return true
	}
	if !errors.Is(err, ErrQuarantine) {
		h.checkRefusal(err, before)
	}
	return false
}

func (h *stepFuzzer) checkRefusal(err error, before observedState) {
	var refusal *Refusal
	if !errors.As(err, &refusal) {
		h.t.Fatalf("not a refusal: %v", err)
	}
	h.refusals[refusal.Reason]++
	if after := h.observe(); after != before {
		h.t.Fatalf("%v, and changed from %+v to %+v", err, before, after)
	}
}

// sendRPC sends one AppendEntries or RequestVote RPC to the idle replica and checks the response
// against the disk.
func (h *stepFuzzer) sendRPC() {
	h.drain()
	before, kind := h.observe(), h.byte()%2
	var m *raftpb.Message
	var err error
	app, vote := h.appendEntries(), h.requestVote()
	if kind == 0 {
		m, err = h.core().FromAppendEntries(app)
	} else {
		m, err = h.core().FromRequestVote(vote)
	}
	if err != nil {
		h.checkRefusal(err, before)
		return
	}
	if !h.step(m) {
		return
	}
	h.sent = nil
	h.drain()
	var resp *raftpb.Message
	if i := slices.IndexFunc(h.sent, func(r *raftpb.Message) bool { return IsAnswer(m, r) }); i >= 0 {
		resp = h.sent[i]
		h.rpcResponses++
	}
	if kind == 0 {
		h.checkAppended(app, h.core().AppendEntriesAnswer(app, m, resp))
	} else {
		h.checkVoted(vote, RequestVoteAnswer(m, resp, h.core().Status().Term))
	}
}

// checkAppended checks that acknowledged entries are on disk with the leader's terms, and that a
// rejection's hint makes the leader back up.
func (h *stepFuzzer) checkAppended(req *raftv1.AppendEntriesRequest, a *raftv1.AppendEntriesResponse) {
	if !a.GetSuccess() {
		if a.GetConflictIndex() > max(1, req.GetPrevLogIndex()) || a.GetConflictTerm() > 0 && a.GetConflictIndex() == 0 {
			h.t.Fatalf("%v is answered with %v", req, a)
		}
		return
	}
	for i, e := range req.GetEntries() {
		term, err := h.net.nodes[1].disk.Term(req.GetPrevLogIndex() + 1 + uint64(i))
		if !errors.Is(err, raft.ErrCompacted) && (err != nil || term != e.GetTerm()) {
			h.t.Fatalf("acknowledged %v, entry %d has term %d on the disk, %v", req, i, term, err)
		}
	}
}

func (h *stepFuzzer) checkVoted(req *raftv1.RequestVoteRequest, a *raftv1.RequestVoteResponse) {
	hard := h.net.nodes[1].disk.hard
	if a.GetVoteGranted() && !req.GetPreVote() && (hard.GetVote() != req.GetCandidateId() || hard.GetTerm() != req.GetTerm()) {
		h.t.Fatalf("voted as %v asked for; on the disk is %v", req, hard)
	}
}

func (h *stepFuzzer) must(err error) {
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *stepFuzzer) tolerate(err error, expected ...error) {
	for _, e := range expected {
		if errors.Is(err, e) {
			return
		}
	}
	h.must(err)
}
