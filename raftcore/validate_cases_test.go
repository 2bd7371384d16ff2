package raftcore

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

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
