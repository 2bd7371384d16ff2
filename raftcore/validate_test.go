package raftcore

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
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

type invalidMessageCase struct {
	name string
	role Role
	from NodeID // the node that m arrives from; 0 means the node that hosts the sending replica
	m    *raftpb.Message
	want Reason
	// panicsWithoutValidation is true if etcd/raft panics when it steps m without validation.
	panicsWithoutValidation bool
}

// withSnapshot sets a snapshot at index 50, term 2 with membership c.
func withSnapshot(c *raftpb.ConfState) func(*raftpb.Message) {
	return func(m *raftpb.Message) {
		m.Snapshot = &raftpb.Snapshot{
			Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(50)), Term: new(uint64(2)), ConfState: c},
		}
	}
}

func withEntries(index, term uint64, es ...*raftpb.Entry) func(*raftpb.Message) {
	return func(m *raftpb.Message) {
		withPosition(index, term)(m)
		m.Entries = es
	}
}

func invalidMessageCases() []invalidMessageCase {
	return slices.Concat(messagesUnsafeForEtcdRaft(), malformedMessageCases(), invalidMessageFieldCases(),
		messagesConflictingWithState())
}

// messagesUnsafeForEtcdRaft returns invalid messages that etcd/raft would mishandle, for example by
// panicking, if they were not validated first.
func messagesUnsafeForEtcdRaft() []invalidMessageCase {
	return []invalidMessageCase{
		{
			name:                    "a heartbeat with a high commit from an unknown peer",
			from:                    99,
			want:                    ReasonWrongSenderNode,
			panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) {
				m.From = new(uint64(99))
				m.Term = new(uint64(5))
				m.Commit = new(uint64(1000))
			}),
		},
		{
			name: "a heartbeat for another replica",
			want: ReasonWrongRecipient,
			m:    newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) { m.To = new(uint64(7)) }),
		},
		{
			name: "a transfer vote in the last term from an unknown peer",
			from: 99,
			want: ReasonWrongSenderNode,
			m: newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) {
				m.From = new(uint64(99))
				m.Term = new(uint64(maxUint64))
				m.LogTerm = new(uint64(maxUint64))
				m.Index = new(uint64(maxUint64))
				m.Context = []byte(campaignTransferContext)
			}),
		},
		{
			name: "a member's vote in the last term",
			want: ReasonInvalidTerm,
			m:    newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) { m.Term = new(uint64(maxUint64)) }),
		},
		{
			name: "a vote just too far ahead",
			want: ReasonInvalidTerm,
			m: newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) {
				m.Term = new(uint64(2 + termIncreaseMax + 1))
			}),
		},
		{
			name:                    "an append with a gap",
			want:                    ReasonInvalidEntryIndex,
			panicsWithoutValidation: true,
			m:                       newTestMessage(raftpb.MsgApp, withEntries(2, 2, entryAt(7, 2), entryAt(9, 2))),
		},
		{
			name: "an append at the end of all indexes",
			want: ReasonInvalidIndex,
			m:    newTestMessage(raftpb.MsgApp, withEntries(maxUint64-1, 1, entryAt(5, 2))),
		},
		{name: "a snapshot without content", want: ReasonInvalidSnapshot, m: newTestMessage(raftpb.MsgSnap, nil)},
		{name: "a snapshot whose learner is a voter", want: ReasonInvalidConfState, panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgSnap, withSnapshot(&raftpb.ConfState{
				Voters:   []uint64{1, 2},
				Learners: []uint64{1},
			}))},
		{
			name: "a proposal of a membership change",
			role: Leader,
			from: 99,
			want: ReasonInvalidMessageType,
			m: newTestMessage(raftpb.MsgProp, func(m *raftpb.Message) {
				m.From = new(uint64(99))
				m.Term = nil
				m.Entries = []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum()}}
			}),
		},
		{
			name: "an append of term 0",
			want: ReasonInvalidTerm,
			m:    newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) { m.Term = new(uint64(0)) }),
		},
		{name: "a hup", want: ReasonInvalidMessageType, m: newTestMessage(raftpb.MsgHup, nil)},
	}
}

// malformedMessageCases returns malformed messages of the kinds that can make etcd/raft panic.
func malformedMessageCases() []invalidMessageCase {
	return []invalidMessageCase{
		{
			name:                    "a vote of term 0",
			want:                    ReasonInvalidTerm,
			panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) {
				withPosition(9, 9)(m)
				m.Term = nil
			}),
		},
		{
			name: "an append that skips its first entry",
			want: ReasonInvalidEntryIndex,
			m:    newTestMessage(raftpb.MsgApp, withEntries(2, 2, entryAt(4, 2))),
		},
		{
			name:                    "a read round of 7 bytes at the leader",
			role:                    Leader,
			want:                    ReasonInvalidContext,
			panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgHeartbeatResp, func(m *raftpb.Message) {
				m.Context = make([]byte, 7)
			}),
		},
		{
			name: "a read round of 9 bytes",
			want: ReasonInvalidContext,
			m:    newTestMessage(raftpb.MsgHeartbeat, func(m *raftpb.Message) { m.Context = make([]byte, 9) }),
		},
		{
			name:                    "an empty proposal",
			role:                    Leader,
			want:                    ReasonInvalidMessageType,
			panicsWithoutValidation: true,
			m:                       newTestMessage(raftpb.MsgProp, func(m *raftpb.Message) { m.Term = nil }),
		},
		{
			name:                    "a proposal that is no membership change",
			role:                    Leader,
			want:                    ReasonInvalidMessageType,
			panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgProp, func(m *raftpb.Message) {
				m.Term, m.Entries = nil, []*raftpb.Entry{{Type: raftpb.EntryConfChange.Enum(), Data: []byte{0xff}}}
			}),
		},
		{
			name: "an append with a nil entry",
			want: ReasonNilMessageOrEntry,
			m:    newTestMessage(raftpb.MsgApp, withEntries(2, 2, nil)),
		},
		{
			name: "an append from this replica itself",
			from: 1,
			want: ReasonInvalidSenderID,
			m:    newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) { m.From = new(uint64(1)) }),
		},
		{
			name: "an append without a sender",
			want: ReasonInvalidSenderID,
			m:    newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) { m.From = nil }),
		},
		{
			name: "a response from the disk",
			want: ReasonInvalidSenderID,
			m: newTestMessage(raftpb.MsgAppResp, func(m *raftpb.Message) {
				m.From = new(uint64(raft.LocalAppendThread))
			}),
		},
		{
			name: "an append from a replica that is no member",
			from: 9,
			want: ReasonWrongSenderNode,
			m:    newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) { m.From = new(uint64(9)) }),
		},
	}
}

// invalidMessageFieldCases returns messages with an invalid sender, type, field or entry.
func invalidMessageFieldCases() []invalidMessageCase {
	return []invalidMessageCase{
		{name: "nothing", want: ReasonNilMessageOrEntry, m: nil},
		{
			name: "a member's message from another node",
			from: 3,
			want: ReasonWrongSenderNode,
			m:    newTestMessage(raftpb.MsgHeartbeat, nil),
		},
		{
			name: "a response from a non-member",
			from: 9,
			want: ReasonSenderNotMember,
			m:    newTestMessage(raftpb.MsgAppResp, func(m *raftpb.Message) { m.From = new(uint64(9)) }),
		},
		{name: "a read from the wire", want: ReasonInvalidMessageType, m: newTestMessage(raftpb.MsgReadIndex, nil)},
		{
			name: "an answer to a read from the wire",
			want: ReasonInvalidMessageType,
			m:    newTestMessage(raftpb.MsgReadIndexResp, nil),
		},
		{
			name: "a transfer from the wire",
			role: Leader,
			want: ReasonInvalidMessageType,
			m:    newTestMessage(raftpb.MsgTransferLeader, nil),
		},
		{
			name: "a storage response from the wire",
			want: ReasonInvalidMessageType,
			m:    newTestMessage(raftpb.MsgStorageAppendResp, nil),
		},
		{
			name: "a type that does not exist",
			want: ReasonInvalidMessageType,
			m:    newTestMessage(raftpb.MessageType(99), nil),
		},
		{
			name: "a heartbeat with entries",
			want: ReasonUnexpectedField,
			m:    newTestMessage(raftpb.MsgHeartbeat, withEntries(0, 0, entryAt(1, 1))),
		},
		{
			name: "an append with a snapshot",
			want: ReasonUnexpectedField,
			m:    newTestMessage(raftpb.MsgApp, withSnapshot(nil)),
		},
		{
			name: "a vote with responses",
			want: ReasonUnexpectedField,
			m:    newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) { m.Responses = []*raftpb.Message{{}} }),
		},
		{
			name: "a pre-vote by transfer",
			want: ReasonInvalidContext,
			m: newTestMessage(raftpb.MsgPreVote, func(m *raftpb.Message) {
				m.Context = []byte(campaignTransferContext)
			}),
		},
		{
			name: "a vote with another context",
			want: ReasonInvalidContext,
			m:    newTestMessage(raftpb.MsgVote, func(m *raftpb.Message) { m.Context = []byte("x") }),
		},
		{
			name: "an append with a context",
			want: ReasonInvalidContext,
			m:    newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) { m.Context = []byte("trace") }),
		},
		{
			name: "an index without a term",
			want: ReasonInvalidIndex,
			m:    newTestMessage(raftpb.MsgApp, withPosition(2, 0)),
		},
		{
			name: "a log term above the term",
			want: ReasonInvalidLogTerm,
			m:    newTestMessage(raftpb.MsgVote, withPosition(9, 3)),
		},
		{
			name: "entries of falling terms",
			want: ReasonInvalidEntryTerm,
			m:    newTestMessage(raftpb.MsgApp, withEntries(2, 2, entryAt(3, 1))),
		},
		{
			name: "entries above the term",
			want: ReasonInvalidEntryTerm,
			m:    newTestMessage(raftpb.MsgApp, withEntries(2, 2, entryAt(3, 3))),
		},
		{
			name: "an entry of term 0 at the start",
			want: ReasonInvalidEntryTerm,
			m:    newTestMessage(raftpb.MsgApp, withEntries(0, 0, entryAt(1, 0))),
		},
		{
			name: "an entry of unknown type",
			want: ReasonInvalidEntryType,
			m: newTestMessage(raftpb.MsgApp, withEntries(2, 2, &raftpb.Entry{
				Index: new(uint64(3)), Term: new(uint64(2)), Type: raftpb.EntryType(3).Enum()})),
		},
		{
			name: "a membership change that cannot be decoded",
			want: ReasonInvalidEntryType,
			m: newTestMessage(raftpb.MsgApp, withEntries(2, 2, &raftpb.Entry{
				Index: new(uint64(3)),
				Term:  new(uint64(2)),
				Type:  raftpb.EntryConfChangeV2.Enum(),
				Data:  []byte{0xff},
			})),
		},
		{
			name: "an entry above the limit",
			want: ReasonEntriesTooLarge,
			m: newTestMessage(raftpb.MsgApp, withEntries(2, 2, &raftpb.Entry{
				Index: new(uint64(3)), Term: new(uint64(2)), Data: make([]byte, entryBytesMax+1)})),
		},
		{
			name: "too many entries",
			want: ReasonEntriesTooLarge,
			m:    newTestMessage(raftpb.MsgApp, withEntries(2, 2, make([]*raftpb.Entry, entriesPerMessageMax+1)...)),
		},
	}
}

// messagesConflictingWithState returns messages that contradict the replica's log or leader, and
// invalid snapshots.
func messagesConflictingWithState() []invalidMessageCase {
	return []invalidMessageCase{
		{
			name: "an append from a second leader of this term",
			from: 3,
			want: ReasonTwoLeadersInTerm,
			m:    newTestMessage(raftpb.MsgApp, func(m *raftpb.Message) { m.From = new(uint64(3)) }),
		},
		{
			name: "a heartbeat for the leader of this term",
			role: Leader,
			want: ReasonTwoLeadersInTerm,
			m:    newTestMessage(raftpb.MsgHeartbeat, nil),
		},
		{name: "an order to campaign from another than the leader", from: 3, want: ReasonSenderNotLeader,
			m: newTestMessage(raftpb.MsgTimeoutNow, func(m *raftpb.Message) { m.From = new(uint64(3)) })},
		{
			name: "an order to campaign in a later term",
			want: ReasonSenderNotLeader,
			m:    newTestMessage(raftpb.MsgTimeoutNow, func(m *raftpb.Message) { m.Term = new(uint64(3)) }),
		},
		{
			name: "an append that contradicts what is applied",
			want: ReasonConflictsWithCommitted,
			m:    newTestMessage(raftpb.MsgApp, withPosition(2, 1)),
		},
		{
			name: "an acknowledgement beyond the log",
			role: Leader,
			want: ReasonAckBeyondLog,
			m:    newTestMessage(raftpb.MsgAppResp, withPosition(3, 0)),
		},
		{
			name: "a rejection with a hint beyond it",
			role: Leader,
			want: ReasonAckBeyondLog,
			m: newTestMessage(raftpb.MsgAppResp, func(m *raftpb.Message) {
				m.Index = new(uint64(2))
				m.Reject = new(true)
				m.RejectHint = new(uint64(3))
			}),
		},
		{name: "a read round that was never started", role: Leader, want: ReasonUnknownReadIndex,
			m: newTestMessage(raftpb.MsgHeartbeatResp, func(m *raftpb.Message) {
				m.Context = []byte{1, 0, 0, 0, 0, 0, 0, 0}
			})},

		// The remaining cases are invalid snapshots.
		{
			name: "a snapshot with data in it",
			want: ReasonInvalidSnapshot,
			m: newTestMessage(raftpb.MsgSnap, func(m *raftpb.Message) {
				withSnapshot(&raftpb.ConfState{Voters: []uint64{1}})(m)
				m.Snapshot.Data = []byte("x")
			}),
		},
		{
			name: "a snapshot above the term",
			want: ReasonInvalidSnapshot,
			m: newTestMessage(raftpb.MsgSnap, func(m *raftpb.Message) {
				withSnapshot(&raftpb.ConfState{Voters: []uint64{1}})(m)
				m.Snapshot.Metadata.Term = new(uint64(3))
			}),
		},
		{
			name: "a snapshot without voters",
			want: ReasonInvalidConfState,
			m:    newTestMessage(raftpb.MsgSnap, withSnapshot(&raftpb.ConfState{Learners: []uint64{1}})),
		},
		{
			name:                    "a snapshot with one voter twice",
			want:                    ReasonInvalidConfState,
			panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgSnap,
				withSnapshot(&raftpb.ConfState{Voters: []uint64{1, 1}})),
		},
		{
			name:                    "a snapshot with voter 0",
			want:                    ReasonInvalidConfState,
			panicsWithoutValidation: true,
			m: newTestMessage(raftpb.MsgSnap,
				withSnapshot(&raftpb.ConfState{Voters: []uint64{0, 1}})),
		},
		{
			name: "a snapshot with too many voters",
			want: ReasonInvalidConfState,
			m:    newTestMessage(raftpb.MsgSnap, withSnapshot(&raftpb.ConfState{Voters: idsUpTo(votersMax + 1)})),
		},
		{
			name: "a snapshot with too many members",
			want: ReasonInvalidConfState,
			m: newTestMessage(raftpb.MsgSnap, withSnapshot(&raftpb.ConfState{
				Voters:   []uint64{1},
				Learners: idsUpTo(replicasMax + 1)[1:],
			})),
		},
		{
			name: "a snapshot that was not staged",
			want: ReasonSnapshotNotReceived,
			m:    newTestMessage(raftpb.MsgSnap, withSnapshot(&raftpb.ConfState{Voters: []uint64{1, 2, 3}})),
		},
	}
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
