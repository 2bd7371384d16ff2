package raftcore

import (
	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// wireTypeByRaftType maps etcd/raft's message types to the peer protocol's message types.
// raftTypeByWireType is the inverse mapping. In both tables, 0 marks a type that is never sent
// between nodes (in etcd/raft, 0 is the local-only MsgHup).
var (
	wireTypeByRaftType = [...]raftv1.MessageType{
		raftpb.MsgApp:           raftv1.MessageType_MESSAGE_TYPE_APPEND,
		raftpb.MsgAppResp:       raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		raftpb.MsgVote:          raftv1.MessageType_MESSAGE_TYPE_VOTE,
		raftpb.MsgVoteResp:      raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE,
		raftpb.MsgPreVote:       raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE,
		raftpb.MsgPreVoteResp:   raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE,
		raftpb.MsgHeartbeat:     raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT,
		raftpb.MsgHeartbeatResp: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
		raftpb.MsgSnap:          raftv1.MessageType_MESSAGE_TYPE_SNAPSHOT,
		raftpb.MsgTimeoutNow:    raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW,
	}
	raftTypeByWireType = func() (inverse [raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW + 1]raftpb.MessageType) {
		for r, w := range wireTypeByRaftType {
			if w != raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED {
				inverse[w] = raftpb.MessageType(r)
			}
		}
		return inverse
	}()
)

func toProtoMessageType(t raftpb.MessageType) raftv1.MessageType {
	if t < 0 || int(t) >= len(wireTypeByRaftType) {
		return raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED
	}
	return wireTypeByRaftType[t]
}

func fromProtoMessageType(t raftv1.MessageType) (raftpb.MessageType, bool) {
	if t <= 0 || int(t) >= len(raftTypeByWireType) {
		return raftpb.MsgHup, false
	}
	return raftTypeByWireType[t], true
}

// ToEnvelope converts m to its wire form. Entry data is shared with m, which is safe because
// neither etcd/raft nor the transport modifies it. Heartbeats are converted too; the transport
// coalesces them later.
func ToEnvelope(g GroupID, m *raftpb.Message) *raftv1.Envelope {
	e := newEnvelope(len(m.GetEntries()))
	e.GroupId = uint64(g)
	e.FromReplica = m.GetFrom()
	e.ToReplica = m.GetTo()
	e.Type = toProtoMessageType(m.GetType())
	e.Term = m.GetTerm()
	e.LogTerm = m.GetLogTerm()
	e.Index = m.GetIndex()
	e.Commit = m.GetCommit()
	e.Reject = m.GetReject()
	e.RejectHint = m.GetRejectHint()
	e.Context = m.GetContext()

	if isVoteMessage(m.GetType()) {
		// A vote message carries the term of an entry that its sender knows to be committed (see
		// votes.go). raftpb has no field for that term and uses RejectHint. The envelope has
		// CommitTerm.
		e.RejectHint, e.CommitTerm = 0, m.GetRejectHint()
	}

	for i, from := range m.GetEntries() {
		to := e.Entries[i]
		to.Term = from.GetTerm()
		to.Index = from.GetIndex()
		to.Data = from.GetData()
		to.Type = raftv1.EntryType(from.GetType())
	}

	if meta := m.GetSnapshot().GetMetadata(); meta != nil {
		e.Snapshot = &raftv1.SnapshotMetadata{
			Index:     meta.GetIndex(),
			Term:      meta.GetTerm(),
			ConfState: ToConfState(meta.GetConfState()),
		}
	}

	return e
}

// newEnvelope returns an envelope with the given number of empty entries. The usual cases, with no
// entry or one, take a single allocation.
func newEnvelope(entryCount int) *raftv1.Envelope {
	switch entryCount {
	case 0:
		return new(raftv1.Envelope)
	case 1:
		b := new(struct {
			envelope raftv1.Envelope
			entry    raftv1.LogEntry
			entries  [1]*raftv1.LogEntry
		})
		b.entries[0] = &b.entry
		b.envelope.Entries = b.entries[:]
		return &b.envelope
	}

	block := make([]raftv1.LogEntry, entryCount)
	e := &raftv1.Envelope{Entries: make([]*raftv1.LogEntry, entryCount)}
	for i := range block {
		e.Entries[i] = &block[i]
	}
	return e
}

// FromEnvelope converts e to an etcd/raft message that shares its entry data. Any error is a
// *RejectionError. It rejects only envelopes that raftpb cannot represent; Core.Step validates the
// rest.
func FromEnvelope(e *raftv1.Envelope) (*raftpb.Message, error) {
	kind, known := fromProtoMessageType(e.GetType())
	if !known {
		return nil, rejectionErrorFor(ReasonInvalidMessageType)
	}

	hint := e.GetRejectHint()
	none := e.GetCommitTerm()
	if isVoteMessage(kind) {
		// Vote messages have no reject hint, so the envelope's RejectHint must be 0. raftpb's
		// RejectHint field carries the envelope's CommitTerm instead (see votes.go).
		hint, none = none, hint
	}

	if none != 0 {
		return nil, rejectionErrorFor(ReasonUnexpectedField)
	}

	m := newMessage(raftMessageFields{
		kind: kind, from: e.GetFromReplica(), to: e.GetToReplica(), term: e.GetTerm(), logTerm: e.GetLogTerm(),
		index: e.GetIndex(), commit: e.GetCommit(), reject: e.GetReject(), rejectHint: hint,
	})
	m.Context = e.GetContext()

	if meta := e.GetSnapshot(); meta != nil {
		m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(meta.GetIndex()), Term: new(meta.GetTerm()), ConfState: fromConfState(meta.GetConfState()),
		}}
	}

	if len(e.GetEntries()) == 0 {
		return m, nil
	}

	m.Entries = make([]*raftpb.Entry, len(e.GetEntries()))
	for i, from := range e.GetEntries() {
		if from == nil {
			return nil, rejectionErrorFor(ReasonNilMessageOrEntry)
		}
		m.Entries[i] = newEntry(from.GetIndex(), from)
	}

	return m, nil
}

// FromGroupHeartbeat converts a coalesced heartbeat or heartbeat response to an etcd/raft message.
func FromGroupHeartbeat(h *raftv1.GroupHeartbeat) *raftpb.Message {
	kind := raftpb.MsgHeartbeat
	if h.GetResponse() {
		kind = raftpb.MsgHeartbeatResp
	}

	m := newMessage(raftMessageFields{
		kind:   kind,
		from:   h.GetFromReplica(),
		to:     h.GetToReplica(),
		term:   h.GetTerm(),
		commit: h.GetCommit(),
	})

	m.Context = h.GetContext()
	return m
}

// ToGroupHeartbeat converts a heartbeat or heartbeat response to its coalesced wire form. It
// returns false for other message types.
func ToGroupHeartbeat(g GroupID, m *raftpb.Message) (*raftv1.GroupHeartbeat, bool) {
	kind := m.GetType()
	if kind != raftpb.MsgHeartbeat && kind != raftpb.MsgHeartbeatResp {
		return nil, false
	}
	return &raftv1.GroupHeartbeat{
		GroupId: uint64(g), FromReplica: m.GetFrom(), ToReplica: m.GetTo(), Term: m.GetTerm(),
		Commit: m.GetCommit(), Context: m.GetContext(), Response: kind == raftpb.MsgHeartbeatResp,
	}, true
}

// raftMessageFields holds the scalar fields of a raftpb.Message as plain values. raftpb.Message
// stores them as pointers.
type raftMessageFields struct {
	kind                                               raftpb.MessageType
	from, to, term, logTerm, index, commit, rejectHint uint64
	reject                                             bool
}

// newMessage builds a message and its pointer fields in one allocation instead of ten.
func newMessage(s raftMessageFields) *raftpb.Message {
	b := &struct {
		m raftpb.Message
		s raftMessageFields
	}{s: s}
	b.m.Type = &b.s.kind
	b.m.From = &b.s.from
	b.m.To = &b.s.to
	b.m.Term = &b.s.term
	b.m.LogTerm = &b.s.logTerm
	b.m.Index = &b.s.index
	b.m.Commit = &b.s.commit
	b.m.Reject = &b.s.reject
	b.m.RejectHint = &b.s.rejectHint
	return &b.m
}

// newEntry builds an entry in one allocation. Entries of a message are allocated separately, so
// that one long-lived entry does not keep the others in memory.
func newEntry(index uint64, from *raftv1.LogEntry) *raftpb.Entry {
	b := &struct {
		e           raftpb.Entry
		term, index uint64
		kind        raftpb.EntryType
	}{term: from.GetTerm(), index: index, kind: raftpb.EntryType(from.GetType())}

	b.e.Term = &b.term
	b.e.Index = &b.index
	b.e.Type = &b.kind
	b.e.Data = from.GetData()
	return &b.e
}

// ToConfState converts a membership to its wire form.
func ToConfState(c *raftpb.ConfState) *raftv1.ConfState {
	return &raftv1.ConfState{
		Voters: c.GetVoters(), Learners: c.GetLearners(), VotersOutgoing: c.GetVotersOutgoing(),
		LearnersNext: c.GetLearnersNext(), AutoLeave: c.GetAutoLeave(),
	}
}

func fromConfState(c *raftv1.ConfState) *raftpb.ConfState {
	return &raftpb.ConfState{
		Voters: c.GetVoters(), Learners: c.GetLearners(), VotersOutgoing: c.GetVotersOutgoing(),
		LearnersNext: c.GetLearnersNext(), AutoLeave: new(c.GetAutoLeave()),
	}
}
