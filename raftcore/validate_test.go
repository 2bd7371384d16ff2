package raftcore

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const maxUint64 = math.MaxUint64

// newTestMessage builds a message from replica 2 to replica 1 in term 2, and applies f to it if f
// is not nil.
func newTestMessage(kind raftpb.MessageType, f func(*raftpb.Message)) *raftpb.Message {
	m := newMessage(raftMessageFields{kind: kind, from: 2, to: 1, term: 2})
	if f != nil {
		f(m)
	}
	return m
}

func withPosition(index, term uint64) func(*raftpb.Message) {
	return func(m *raftpb.Message) {
		m.Index = new(index)
		m.LogTerm = new(term)
	}
}

func entryAt(index, term uint64) *raftpb.Entry {
	return &raftpb.Entry{Index: new(index), Term: new(term), Data: []byte("x")}
}

// networkWithRole returns a three-replica Raft group in term 2. All logs end at index 2, term 2.
// Replica 1 is the leader if role is Leader, and a follower otherwise.
func networkWithRole(t testing.TB, role Role) *testNetwork {
	leader := ReplicaID(2)
	if role == Leader {
		leader = 1
	}

	n := newNetworkWithLeader(t, 3, leader)
	if role == Candidate || role == PreCandidate {
		n.crashReplica(1) // after the restart, replica 1 keeps its term but knows no leader
		n.startReplica(1)
	}
	return n
}

func TestStepRejectsInvalidMessages(t *testing.T) {
	for _, row := range invalidMessageCases() {
		t.Run(row.name, func(t *testing.T) {
			c := networkWithRole(t, row.role).core(1)
			before := c.Status()
			from := row.from
			if from == 0 {
				from = NodeID(row.m.GetFrom())
			}

			err := c.Step(from, row.m)
			var refusal *RejectionError
			if !errors.As(err, &refusal) || refusal.Reason != row.want {
				t.Fatalf("Step() = %v, want rejection reason %s", err, row.want)
			}
			if after := c.Status(); after != before {
				t.Errorf("Status() after the rejection = %+v, want it unchanged: %+v", after, before)
			}
			if _, some := c.Effects(); some {
				t.Error("Effects() after the rejection returned work, want none")
			}
			if n := c.cfg.Counters.Refused(row.want); n != 1 {
				t.Errorf("Counters.Refused(%s) = %d, want 1", row.want, n)
			}
		})
	}
}

// Every case with panicsWithoutValidation set must really make etcd/raft panic when validation is
// bypassed.
func TestEtcdRaftPanicsWithoutValidation(t *testing.T) {
	for _, row := range invalidMessageCases() {
		if !row.panicsWithoutValidation {
			continue
		}

		t.Run(row.name, func(t *testing.T) {
			c := networkWithRole(t, row.role).core(1)
			if err := stepWithoutValidation(c, row.m); !errors.Is(err, errPanicked) {
				t.Errorf("etcd/raft Step() without validation = %v, want a panic", err)
			}
		})
	}
}

var errPanicked = errors.New("panicked")

// stepWithoutValidation passes m directly to etcd/raft, followed by the resulting local responses.
// A panic is returned as errPanicked.
func stepWithoutValidation(c *Core, m *raftpb.Message) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errPanicked, p)
		}
	}()

	err = c.rawNode.Step(proto.CloneOf(m))
	for c.rawNode.HasReady() {
		rd := c.rawNode.Ready()
		for _, m := range rd.Messages {
			for _, r := range m.GetResponses() {
				if r.GetTo() == uint64(c.cfg.SelfID) {
					err = errors.Join(err, c.rawNode.Step(r))
				}
			}
		}
	}

	return err
}

func TestEveryRejectionReasonIsTested(t *testing.T) {
	elsewhere := map[Reason]bool{
		ReasonLogWritePending:    true,
		ReasonSenderIDMismatch:   true,
		ReasonReplicaQuarantined: true,
	}

	for _, row := range invalidMessageCases() {
		elsewhere[row.want] = true
	}

	for r := reasonNone + 1; r < reasonCount; r++ {
		if !elsewhere[r] || r.String() == "" {
			t.Errorf("rejection reason %d (%s) lacks a name or a case in invalidMessageCases, want both", r, r)
		}
	}
}

// Terms above termMax are rejected. Otherwise a peer could overflow the term within hours, by
// repeatedly raising it by the largest allowed step (termIncreaseMax).
func TestStepRejectsTermAboveMax(t *testing.T) {
	n := newTestNetwork(t, 3)
	n.nodes[1].durableLog.hardState.Term = new(uint64(termMax - 1))
	n.startReplica(1)
	c := n.core(1)
	vote := func(term uint64) error {
		return c.Step(2, newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) {
			withPosition(1, 1)(m)
			m.Term = new(term)
		}))
	}

	if err := vote(termMax + 1); !errors.Is(err, rejectionErrorFor(ReasonInvalidTerm)) {
		t.Errorf("Step(MsgVote with termMax+1) = %v, want ReasonInvalidTerm", err)
	}
	if err := vote(termMax); err != nil {
		t.Errorf("Step(MsgVote with termMax) = %v, want nil", err)
	}

	for n.processCoreEffects(1) || n.completeLogWrites(1) {
	}

	if err := c.Campaign(); err != nil || c.Status().Term != termMax {
		t.Errorf("Campaign() at termMax = %v with status %+v, want nil and an unchanged term", err, c.Status())
	}
}

func TestCommitBeyondLogQuarantinesReplica(t *testing.T) {
	c := networkWithRole(t, Follower).core(1)
	before := c.Status()
	ahead := newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) { m.Commit = new(uint64(3)) })
	if err := c.Step(2, ahead); !errors.Is(err, ErrReplicaQuarantined) {
		t.Fatalf("Step(heartbeat with a commit index beyond the log) = %v, want ErrReplicaQuarantined", err)
	}

	after := c.Status()
	before.QuarantinedForLogLoss = true
	if after != before {
		t.Errorf("Status() after the quarantine = %+v, want %+v", after, before)
	}

	c.Tick()
	for what, err := range map[string]error{
		"step":      c.Step(2, newTestMessage(raftpb.MsgHeartbeat, nil)),
		"own disk":  c.StepLocal(newTestMessage(raftpb.MsgAppResp, nil)),
		"campaign":  c.Campaign(),
		"propose":   c.Propose([][]byte{{1}}),
		"read":      c.ReadIndex(1),
		"hand over": c.TransferLeader(2),
	} {
		if !errors.Is(err, ErrReplicaQuarantined) {
			t.Errorf("%s: quarantined replica returned %v, want ErrReplicaQuarantined", what, err)
		}
	}

	if _, some := c.Effects(); some {
		t.Error("Effects() on a quarantined replica returned work, want none")
	}
	if c.cfg.Counters.Quarantines.Load() != 1 || c.cfg.Counters.Refused(ReasonReplicaQuarantined) != 1 {
		t.Errorf("counted %d quarantines and %d ReasonReplicaQuarantined rejections, want 1 each",
			c.cfg.Counters.Quarantines.Load(), c.cfg.Counters.Refused(ReasonReplicaQuarantined))
	}
}

func TestOnlyLeaderHeartbeatQuarantinesReplica(t *testing.T) {
	high := func(m *raftpb.Message) { m.Commit = new(uint64(1000)) }
	for name, row := range map[string]struct {
		from NodeID
		m    *raftpb.Message
	}{
		"an earlier term": {2, newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) {
			high(m)
			m.Term = new(uint64(1))
		})},
		"another node": {3, newTestMessage(raftpb.MsgHeartbeat, high)},
		"no leader": {3, newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) {
			high(m)
			m.From = new(uint64(3))
		})},
		"an answer": {2, newTestMessage(raftpb.MsgHeartbeatResp, high)},
		"an append's mark": {2, newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) {
			high(m)
			withPosition(2, 2)(m)
		})},
	} {
		c := networkWithRole(t, Follower).core(1)
		if err := c.Step(row.from, row.m); errors.Is(err, ErrReplicaQuarantined) {
			t.Errorf("%s: Step(commit index beyond the log) = %v, want no quarantine", name, err)
		}
	}
}

// Step must reject a heartbeat if it cannot yet determine whether the heartbeat's commit index is
// within the log. That happens after a MsgApp that may have truncated the log, until the next call
// to Effects. Such a heartbeat could make etcd/raft panic. It also must not quarantine (permanently
// disable) the replica, because the log may have lost nothing.
func TestHeartbeatRejectedUntilAppendStored(t *testing.T) {
	n := networkWithRole(t, Follower)
	c := n.core(1)
	step := func(m *raftpb.Message) error { return c.Step(2, m) }
	tail := newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) {
		withPosition(2, 2)(m)
		m.Entries = []*raftpb.Entry{entryAt(3, 2), entryAt(4, 2), entryAt(5, 2)}
	})
	if err := step(tail); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	later := func(m *raftpb.Message) {
		m.Term = new(uint64(3))
		m.Commit = new(uint64(5))
	}
	cut := newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) {
		later(m)
		withPosition(2, 2)(m)
		m.Entries = []*raftpb.Entry{entryAt(3, 3)}
	})

	if err := step(cut); err != nil {
		t.Fatal(err)
	}
	if err := step(newTestMessage(raftpb.MsgHeartbeat, later)); !errors.Is(err,
		rejectionErrorFor(ReasonLogWritePending)) {
		t.Fatalf("Step(heartbeat) before the truncating append is stored = %v, want ReasonLogWritePending", err)
	}

	n.runUntilIdle()
	if err := step(newTestMessage(raftpb.MsgHeartbeat, later)); !errors.Is(err, ErrReplicaQuarantined) {
		t.Fatalf("Step(heartbeat with commit index 5) at last index 3 = %v, want ErrReplicaQuarantined", err)
	}
}

func TestHeartbeatRejectedUntilSnapshotStored(t *testing.T) {
	n := networkWithRole(t, Follower)
	c := n.core(1)
	c.cfg.IsSnapshotReceived = func(Position) bool { return true }
	tail := newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) {
		withPosition(2, 2)(m)
		m.Entries = []*raftpb.Entry{entryAt(3, 2), entryAt(4, 2), entryAt(5, 2)}
	})
	if err := c.Step(2, tail); err != nil {
		t.Fatal(err)
	}

	n.runUntilIdle()
	later := func(m *raftpb.Message) {
		m.Term = new(uint64(3))
		m.Commit = new(uint64(5))
	}
	snap := newTestMessage(raftpb.MsgSnap, func(m *raftpb.Message) {
		later(m)
		m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index:     new(uint64(3)),
			Term:      new(uint64(3)),
			ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}, AutoLeave: new(false)},
		}}
	})

	if err := c.Step(2, snap); err != nil {
		t.Fatal(err)
	}

	err := c.Step(2, newTestMessage(raftpb.MsgHeartbeat, later))
	if !errors.Is(err, rejectionErrorFor(ReasonLogWritePending)) {
		t.Fatalf("Step(heartbeat) before the snapshot is stored = %v, want ReasonLogWritePending", err)
	}
}

func TestStepRejectsStaleReadIndexResponse(t *testing.T) {
	n := newNetworkWithLeader(t, 3, 1)
	for context := range uint64(3) {
		if err := n.core(1).ReadIndex(context); err != nil {
			t.Fatal(err)
		}
	}

	n.runUntilIdle()
	for _, to := range []ReplicaID{2, 1} {
		if err := n.core(3 - to).TransferLeader(to); err != nil {
			t.Fatal(err)
		}
		n.runUntilIdle()
	}

	answer := newTestMessage(raftpb.MsgHeartbeatResp, func(m *raftpb.Message) {
		m.Term = new(n.core(1).Status().Term)
		m.Context = []byte{3, 0, 0, 0, 0, 0, 0, 0}
	})
	if err := n.core(1).Step(2, answer); !errors.Is(err, rejectionErrorFor(ReasonUnknownReadIndex)) {
		t.Errorf("Step(heartbeat response for an earlier term's ReadIndex) = %v, want ReasonUnknownReadIndex", err)
	}
}

func TestStepAcceptsPeerListedInMetadata(t *testing.T) {
	for name, row := range map[string]struct {
		vouch bool
		kind  raftpb.MessageType
		want  Reason
	}{
		"an append of a later leader":          {true, raftpb.MsgApp, reasonNone},
		"a heartbeat of a later leader":        {true, raftpb.MsgHeartbeat, reasonNone},
		"a vote":                               {true, raftpb.MsgVote, reasonNone},
		"a response, vouched or not":           {true, raftpb.MsgVoteResp, ReasonSenderNotMember},
		"an append from an unverified sender":  {false, raftpb.MsgApp, ReasonWrongSenderNode},
		"a response from an unverified sender": {false, raftpb.MsgVoteResp, ReasonSenderNotMember},
		"an order to campaign, no leader":      {true, raftpb.MsgTimeoutNow, ReasonSenderNotLeader},
	} {
		c := networkWithRole(t, Follower).core(1)
		c.cfg.IsReplicaInMetadata = func(r ReplicaID, n NodeID) bool { return row.vouch && r == 8 && n == 80 }
		err := c.Step(80, newTestMessage(row.kind, func(m *raftpb.Message) {
			withPosition(2, 2)(m)
			m.From = new(uint64(8))
			m.Term = new(uint64(3))
		}))
		if row.want == reasonNone && err != nil ||
			row.want != reasonNone && !errors.Is(err, rejectionErrorFor(row.want)) {
			t.Errorf("%s: Step() = %v, want rejection reason %q (accepted: %v)",
				name, err, row.want, row.want == reasonNone)
		}
	}
}

func TestStepInstallsReceivedSnapshot(t *testing.T) {
	n := networkWithRole(t, Follower)
	c := n.core(1)
	c.cfg.IsSnapshotReceived = func(p Position) bool { return p == Position{50, 2} }
	m := newTestMessage(raftpb.MsgSnap, func(m *raftpb.Message) {
		m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index:     new(uint64(50)),
			Term:      new(uint64(2)),
			ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}, Learners: []uint64{4}, AutoLeave: new(false)},
		}}
	})

	if err := c.Step(2, m); err != nil {
		t.Fatal(err)
	}

	e, _ := c.Effects()
	if e.StorageAppend.GetSnapshot().GetMetadata().GetIndex() != 50 {
		t.Fatalf("Effects() after MsgSnap = %v, want a snapshot at index 50 to store", e)
	}

	c.SetMembers(map[ReplicaID]NodeID{1: 1, 2: 2, 4: 4})
	st := c.Status()
	if st.LastIndex != 50 || st.Commit != 50 || fmt.Sprint(c.Members()) != "map[1:1 2:2 4:4]" ||
		len(c.ConfState().Learners) != 1 {
		t.Errorf("after the snapshot: status %+v, members %v, want last and commit index 50, members 1, "+
			"2 and 4, and one learner", st, c.Members())
	}
}

func TestCountersListEachRejectionReasonOnce(t *testing.T) {
	var c Counters
	c.Refuse(ReasonInvalidTerm)
	c.Stepped.Add(3)
	seen := map[string]uint64{}
	c.Each(func(name, label, value, help string, v uint64) {
		if help == "" || (label == "") != (value == "") {
			t.Errorf("counter %s{%s=%q} has help %q, want help text, and label and value both set or both empty",
				name, label, value, help)
		}
		seen[name+"/"+value] += v
	})

	if len(seen) != 3+int(reasonCount)-1 || seen["raft_messages_refused_total/term"] != 1 ||
		seen["raft_messages_stepped_total/"] != 3 {
		t.Errorf("Counters.Each() reported %v, want %d series, 1 term rejection and 3 stepped messages",
			seen, 3+int(reasonCount)-1)
	}
}
