package raftcore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

func TestNewReportsAllConfigErrors(t *testing.T) {
	_, err := New(Config{SelfID: ReplicaID(raft.LocalApplyThread), AppliedIndex: 1, EntryBytesMax: -1})
	if !errors.Is(err, ErrInvalidConfig) {
		t.Fatalf("New(invalid config) = %v, want ErrInvalidConfig", err)
	}

	for _, fault := range []string{"group", "replica id", "storage", "heartbeat", "members", "entry size"} {
		if !strings.Contains(err.Error(), fault) {
			t.Errorf("New(invalid config) = %v, want the error to mention %q", err, fault)
		}
	}
}

func TestNewRejectsInconsistentStorage(t *testing.T) {
	for name, spoil := range map[string]func(*Config, *testLog){
		"applied beyond commit":      func(c *Config, _ *testLog) { c.AppliedIndex = 2 },
		"applied before the log":     func(c *Config, _ *testLog) { c.AppliedIndex = 0 },
		"commit beyond the log":      func(_ *Config, l *testLog) { l.hardState.Commit = new(uint64(9)) },
		"a membership without sense": func(_ *Config, l *testLog) { l.conf.Learners = []uint64{1} },
	} {
		log := newTestLog(1, 2, 3)
		cfg := Config{
			Group:         1,
			SelfID:        1,
			Storage:       log,
			AppliedIndex:  1,
			ElectionTicks: 10,
			Members:       map[ReplicaID]NodeID{1: 1},
		}

		spoil(&cfg, log)
		if _, err := New(cfg); !errors.Is(err, ErrInconsistentState) {
			t.Errorf("%s: New() = %v, want ErrInconsistentState", name, err)
		}
	}
}

// unreadableLog fails to read the term of any entry.
type unreadableLog struct {
	*testLog
	err error
}

func (l unreadableLog) Term(uint64) (uint64, error) { return 0, l.err }

// etcd/raft panics with a storage error. The caller needs that error to start a repair.
func TestNewWrapsStorageError(t *testing.T) {
	log := unreadableLog{newTestLog(1, 2, 3), errors.New("checksum mismatch")}
	_, err := New(Config{
		Group:         1,
		SelfID:        1,
		Storage:       log,
		AppliedIndex:  1,
		ElectionTicks: 10,
		Members:       map[ReplicaID]NodeID{1: 1},
	})
	if !errors.Is(err, log.err) {
		t.Errorf("New() = %v, want it to wrap the storage error", err)
	}
}

func TestProposeRequiresLeader(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	if err := n.core(2).Propose([][]byte{{1}}); !errors.Is(err, ErrNotLeader) {
		t.Errorf("Propose() on a follower = %v, want ErrNotLeader", err)
	}
	if err := n.core(2).ReadIndex(1); !errors.Is(err, ErrNotLeader) {
		t.Errorf("ReadIndex() on a follower = %v, want ErrNotLeader", err)
	}
	if err := n.core(2).TransferLeader(1); !errors.Is(err, ErrNotLeader) {
		t.Errorf("TransferLeader() on a follower = %v, want ErrNotLeader", err)
	}
	if err := n.core(1).Propose(nil); err != nil {
		t.Errorf("Propose(nil) on the leader = %v, want nil", err)
	}
	if _, some := n.core(1).Effects(); some {
		t.Error("Effects() after Propose(nil) returned work, want none")
	}
}

// A replica reuses its proposal buffer, which is safe only while etcd/raft clones the entries.
func TestProposeCopiesData(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(1)
	data := []byte("entry")
	if err := c.Propose([][]byte{data}); err != nil {
		t.Fatal(err)
	}
	clear(data)

	effects, _ := c.Effects()
	if got := effects.StorageAppend.GetEntries(); len(got) != 1 || string(got[0].GetData()) != "entry" {
		t.Errorf("the entries to store are %v, want one with the proposed data", got)
	}
}

func TestProposeAppendsNothingOnError(t *testing.T) {
	n := newTestNetwork(t, 3)
	n.adjustConfig = func(c *Config) {
		c.EntryBytesMax = 100
		c.UncommittedBytesMax = 400
	}
	n.startAndElectLeader(1)

	c := n.core(1)
	part := make([]byte, 100)
	if err := c.Propose([][]byte{{1}, make([]byte, 101)}); !errors.Is(err, ErrEntryTooLarge) {
		t.Fatalf("Propose(101 bytes) with a limit of 100 = %v, want ErrEntryTooLarge", err)
	}

	for range 4 {
		if err := c.Propose([][]byte{part}); err != nil {
			t.Fatal(err)
		}
	}

	if err := c.Propose([][]byte{part}); !errors.Is(err, ErrProposalDropped) {
		t.Fatalf("Propose() above UncommittedBytesMax = %v, want ErrProposalDropped", err)
	}

	n.processCoreEffects(1)
	if st := c.Status(); st.LastIndex != 6 {
		t.Fatalf("last index after 4 accepted and 2 rejected proposals = %d, want 6", st.LastIndex)
	}

	n.runUntilIdle()
	if err := c.Propose([][]byte{part}); err != nil {
		t.Errorf("Propose() after the backlog committed = %v, want nil", err)
	}
	if err := c.TransferLeader(2); err != nil {
		t.Fatal(err)
	}
	if err := c.Propose([][]byte{{1}}); !errors.Is(err, ErrProposalDropped) {
		t.Errorf("Propose() during a leadership transfer = %v, want ErrProposalDropped", err)
	}
}

// After the only voter of a Raft group restarts, ReadIndex must cover all writes acknowledged
// before the crash. The commit index on disk may be stale, because it is not fsynced. etcd/raft
// would confirm the read at that stale index, without waiting for the new term's first entry to
// commit.
func TestReadIndexOnSingleVoterAfterCrash(t *testing.T) {
	n := newNetworkWithLeader(t, 1, 1)
	if err := n.core(1).Propose([][]byte{[]byte("a")}); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	acknowledged := n.core(1).Status().Applied
	n.crashReplica(1)
	n.startReplica(1)
	if err := n.core(1).Campaign(); err != nil {
		t.Fatal(err)
	}

	for n.core(1).Status().Role != Leader {
		n.processCoreEffects(1)
		n.completeLogWrites(1)
	}

	if err := n.core(1).ReadIndex(7); err != nil {
		t.Fatal(err)
	}

	e, _ := n.core(1).Effects() // the leader's first entry of its new term is not on disk yet
	if len(e.ReadStates) != 1 || e.ReadStates[0].Index < acknowledged {
		t.Errorf("read states after a restart = %+v, want one at or after acknowledged index %d",
			e.ReadStates, acknowledged)
	}
}

func TestEffectsSplitsPeerMessagesAndLogWrites(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	c := n.core(1)
	if err := c.Propose([][]byte{[]byte("a"), []byte("b")}); err != nil {
		t.Fatal(err)
	}

	e, ok := c.Effects()
	if !ok || len(e.Messages) != 2 || len(e.StorageAppend.GetEntries()) != 2 || e.StorageApply != nil ||
		e.LeaderChanged {
		t.Fatalf("Effects() after proposing 2 entries = %v, want only 2 messages and 2 entries to append", e)
	}

	var order []string
	for _, r := range e.StorageAppend.GetResponses() {
		order = append(order, fmt.Sprintf("%s->%d", r.GetType(), r.GetTo()))
	}

	// The leader's acknowledgement to itself (MsgAppResp) must come first, while the entries are
	// still in memory. MsgStorageAppendResp follows and lets etcd/raft free them.
	if got := strings.Join(order, " "); got != "MsgAppResp->1 MsgStorageAppendResp->1" {
		t.Errorf("StorageAppend responses = %s, want MsgAppResp->1 MsgStorageAppendResp->1", got)
	}
	if _, again := c.Effects(); again {
		t.Error("second Effects() call returned work, want none")
	}
}

func TestFsyncRequestedOnlyWhenRequired(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	to := func(m raftMessageFields, entries ...*raftpb.Entry) (e Effects) {
		t.Helper()
		m.from = 1
		m.to = 2
		msg := newMessage(m)
		msg.Entries = entries
		if err := n.core(2).Step(1, msg); err != nil {
			t.Fatal(err)
		}

		e, _ = n.core(2).Effects()
		if e.StorageAppend != nil {
			n.nodes[2].log.append(e.StorageAppend)
		}

		for _, r := range e.StorageAppend.GetResponses() {
			if ReplicaID(r.GetTo()) == 2 {
				n.stepLocal(n.nodes[2], r)
			}
		}
		return e
	}

	entry := &raftpb.Entry{Term: new(uint64(2)), Index: new(uint64(3)), Data: []byte("x")}
	app := raftMessageFields{kind: raftpb.MsgApp, term: 2, index: 2, logTerm: 2, commit: 2}
	for _, step := range []struct {
		what      string
		do        func() Effects
		responses int
		sync      bool
	}{
		{"an entry", func() Effects { return to(app, entry) }, 2, true},
		{"its commit", func() Effects {
			a := app
			a.index = 3
			a.commit = 3
			return to(a)
		}, 1, false},
		{"a heartbeat of a new term, which waits for nothing", func() Effects {
			return to(raftMessageFields{kind: raftpb.MsgHeartbeat, term: 4, commit: 3})
		}, 0, false},
		{"an answer in that term", func() Effects {
			a := app
			a.term = 4
			a.index = 3
			a.commit = 3
			return to(a)
		}, 1, true},
		{"the same again", func() Effects {
			a := app
			a.term = 4
			a.index = 3
			a.commit = 3
			return to(a)
		}, 1, false},
		{"the first answer of a new process", func() Effects {
			n.nodes[2].durableLog = n.nodes[2].log
			n.crashReplica(2)
			n.startReplica(2)
			a := app
			a.term = 4
			a.index = 3
			a.commit = 3
			return to(a)
		}, 1, true},
	} {
		e := step.do()
		if got := len(e.StorageAppend.GetResponses()); got != step.responses || e.MustSync != step.sync {
			t.Errorf("%s: Effects() has %d responses and MustSync %v, want %d and %v; StorageAppend: %v",
				step.what, got, e.MustSync, step.responses, step.sync, e.StorageAppend)
		}
	}
}

func TestCountFsyncedVoters(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	c := n.core(1)
	if err := c.Propose([][]byte{[]byte("a")}); err != nil {
		t.Fatal(err)
	}

	n.processCoreEffects(1)
	everything := func(*raftpb.Message) bool { return true }
	for _, step := range []struct {
		do   func()
		want int
	}{
		{func() {}, 0},
		{func() {
			n.deliverMatchingMessages(everything)
			n.processCoreEffects(2)
			n.completeLogWrites(2)
			n.deliverMatchingMessages(everything)
		}, 1},
		{func() { n.completeLogWrites(1) }, 2},
		{func() { n.runUntilIdle() }, 3},
	} {
		step.do()
		if got := c.CountFsyncedVoters(3); got != step.want {
			t.Errorf("CountFsyncedVoters(3) = %d, want %d", got, step.want)
		}
	}

	if n.core(2).CountFsyncedVoters(3) != 0 || n.core(2).Progress() != nil || n.core(2).BestTransferTarget(nil) != 0 {
		t.Error("CountFsyncedVoters, Progress or BestTransferTarget is nonzero on a follower, want zero values")
	}
}

func TestTransferTargetIsMostUpToDateVoter(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	c := n.core(1)
	n.isolatedReplicas[2] = true
	if err := c.Propose([][]byte{[]byte("a")}); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	if got := c.BestTransferTarget(nil); got != 3 {
		t.Errorf("BestTransferTarget() while replica 2 lags = %d, want 3", got)
	}
	if got := c.BestTransferTarget(func(n NodeID) bool { return n == 3 }); got != 2 {
		t.Errorf("BestTransferTarget() while node 3 is stopping = %d, want 2, which is active and one entry behind",
			got)
	}
	if got := c.BestTransferTarget(func(n NodeID) bool { return n != 1 }); got != 0 {
		t.Errorf("BestTransferTarget() while both followers are stopping = %d, want 0", got)
	}

	for range 20 {
		c.Tick()
		n.runUntilIdle()
	}

	for _, to := range []ReplicaID{1, 2, 9} {
		if err := c.TransferLeader(to); !errors.Is(err, ErrInvalidTransferTarget) {
			t.Errorf("TransferLeader(%d) = %v, want ErrInvalidTransferTarget", to, err)
		}
	}

	p := c.Progress()
	if len(p) != 3 || p[1] != (Progress{2, 2, 2, true, false, false}) || p[2] != (Progress{3, 3, 3, true, true, true}) {
		t.Errorf("Progress() = %+v, want 3 members, with voter 2 inactive at index 2 and voter 3 active at index 3", p)
	}
}

// A member that responds to every heartbeat must be a valid target for a leadership transfer on
// every tick. This must hold even though etcd/raft's CheckQuorum marks all members inactive once
// per election timeout.
func TestMemberStaysActiveAcrossCheckQuorum(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	c := n.core(1)
	for tick := range 35 {
		c.Tick()
		if got := c.BestTransferTarget(nil); got != 2 {
			t.Errorf("tick %d: BestTransferTarget() with heartbeats in flight = %d, want 2; progress %+v",
				tick, got, c.Progress())
		}
		n.runUntilIdle()
	}

	n.isolatedReplicas[3] = true
	for range 10 { // one election timeout
		c.Tick()
		n.runUntilIdle()
	}

	if p := c.Progress(); !p[1].Active || p[2].Active {
		t.Errorf("Progress() after isolating replica 3 = %+v, want 2 active and 3 inactive", p)
	}
	if err := c.TransferLeader(2); err != nil {
		t.Error(err)
	}
}

func TestStepLocalRejectsNonLocalMessages(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(1)
	for _, m := range []*raftpb.Message{
		newTestMessage(raftpb.MsgAppResp, nil),
		newTestMessage(raftpb.MsgStorageAppendResp, func(m *raftpb.Message) {
			m.From = new(uint64(raft.LocalAppendThread))
			m.To = new(uint64(2))
		}),
	} {
		if err := c.StepLocal(m); !errors.Is(err, ErrNotLocalStorageMessage) {
			t.Errorf("StepLocal(%v) = %v, want ErrNotLocalStorageMessage", m, err)
		}
	}
}

func TestReplicationResumesAfterSnapshotReport(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	n.core(1).ReportSnapshot(2, false)
	n.core(1).ReportSnapshot(2, true)
	n.core(1).ReportUnreachable(2)
	if err := n.core(1).Propose([][]byte{[]byte("a")}); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	n.core(1).Tick()
	n.runUntilIdle()
	if got := n.core(1).CountFsyncedVoters(3); got != 3 {
		t.Errorf("CountFsyncedVoters(3) after ReportSnapshot and ReportUnreachable = %d, want 3", got)
	}
}

func TestDiscardLoggerPanicsOnFatal(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(1)
	defer func() {
		if recover() == nil {
			t.Error("etcd/raft continued after an invariant violation, want a panic")
		}
	}()

	// Step the etcd/raft node directly, because Core.Step would reject this message.
	t.Errorf("RawNode.Step(commit index beyond the log) = %v, want a panic",
		c.rawNode.Step(newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) {
			m.Term = new(uint64(9))
			m.Commit = new(uint64(1000))
		})))
}

func TestStatusAllocatesNothing(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(1)
	if n := testing.AllocsPerRun(100, func() { _ = c.Status() }); n > 0 {
		t.Errorf("Status() allocates %.0f times, want 0", n)
	}
}

func TestForgetLeaderAllowsImmediateElection(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	n.crashReplica(1)
	for _, id := range []ReplicaID{2, 3} {
		if err := n.core(id).ForgetLeader(); err != nil {
			t.Fatal(err)
		}
	}

	if err := n.core(2).Campaign(); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	if st := n.core(2).Status(); st.Role != Leader {
		t.Errorf("role after ForgetLeader and Campaign = %s, want leader", st.Role)
	}
}
