package raftcore

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

func sampleMessages() []*raftpb.Message {
	all := raftMessageFields{from: 2, to: 1, term: 3, logTerm: 2, index: 9, commit: 8, rejectHint: 7, reject: true}
	var ms []*raftpb.Message
	for kind, wire := range wireTypeByRaftType {
		if wire == raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED {
			continue
		}
		all.kind = raftpb.MessageType(kind)
		m := newMessage(all)
		m.Context = []byte("12345678")
		ms = append(ms, m)
	}

	ms[0].Entries = []*raftpb.Entry{
		{Type: raftpb.EntryNormal.Enum(), Term: new(uint64(2)), Index: new(uint64(10)), Data: []byte("a")},
		{Type: raftpb.EntryConfChangeV2.Enum(), Term: new(uint64(3)), Index: new(uint64(11)), Data: []byte("b")},
	}
	ms[1].Snapshot = &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(5)), Term: new(uint64(2)), ConfState: &raftpb.ConfState{
			Voters:         []uint64{1, 2},
			Learners:       []uint64{3},
			VotersOutgoing: []uint64{1, 4},
			LearnersNext:   []uint64{4},
			AutoLeave:      new(true),
		}},
	}
	return ms
}

func TestEnvelopeRoundTrip(t *testing.T) {
	ms := sampleMessages()
	// The samples must cover every wire message type that carries an etcd/raft message. Four types
	// do not: UNSPECIFIED, TRANSACTION, and the request and response that repair corrupt entries.
	if len(ms) != len(raftv1.MessageType_name)-4 {
		t.Errorf("sampleMessages() covers %d message types, want %d", len(ms), len(raftv1.MessageType_name)-4)
	}

	for _, m := range ms {
		e := ToEnvelope(7, m)
		got, err := FromEnvelope(e)
		if err != nil || !proto.Equal(got, m) || e.GetGroupId() != 7 {
			t.Errorf("%s: envelope round trip = %v, %v in group %d, want %v in group 7",
				m.GetType(), got, err, e.GetGroupId(), m)
		}
	}
}

func TestEnvelopeSharesEntryData(t *testing.T) {
	m := sampleMessages()[0]
	e := ToEnvelope(7, m)
	if &e.Entries[0].Data[0] != &m.Entries[0].Data[0] {
		t.Error("ToEnvelope() copied the entry data, want it shared")
	}

	back, err := FromEnvelope(e)
	if err != nil || &back.Entries[0].Data[0] != &m.Entries[0].Data[0] {
		t.Errorf("FromEnvelope() failed or copied the entry data (error %v), want it shared", err)
	}
}

func TestCoalescedHeartbeatRoundTrip(t *testing.T) {
	for _, kind := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp} {
		m := newMessage(raftMessageFields{kind: kind, from: 2, to: 1, term: 3, commit: 8})
		m.Context = []byte("12345678")
		h, ok := ToGroupHeartbeat(7, m)
		if !ok || h.GetGroupId() != 7 || !proto.Equal(FromGroupHeartbeat(h), m) {
			t.Errorf("ToGroupHeartbeat(7, %s) = %v, %v, want a heartbeat of group 7 that converts back to %v",
				kind, h, ok, m)
		}
	}

	if _, ok := ToGroupHeartbeat(7, newMessage(raftMessageFields{kind: raftpb.MsgApp})); ok {
		t.Error("ToGroupHeartbeat(MsgApp) = true, want false")
	}
}

func TestFromEnvelopeRejectsInvalidInput(t *testing.T) {
	for want, e := range map[Reason]*raftv1.Envelope{
		ReasonInvalidMessageType: {},
		ReasonNilMessageOrEntry:  {Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Entries: []*raftv1.LogEntry{nil}},
	} {
		if _, err := FromEnvelope(e); !errors.Is(err, rejectionErrorFor(want)) {
			t.Errorf("FromEnvelope(invalid envelope) = %v, want rejection reason %s", err, want)
		}
	}

	for _, kind := range []raftv1.MessageType{-1, 11, 1 << 30} {
		_, err := FromEnvelope(&raftv1.Envelope{Type: kind})
		if !errors.Is(err, rejectionErrorFor(ReasonInvalidMessageType)) {
			t.Errorf("FromEnvelope(type %d) = %v, want ReasonInvalidMessageType", kind, err)
		}
	}

	e := ToEnvelope(7, newMessage(raftMessageFields{kind: raftpb.MsgProp}))
	if e.GetType() != raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED {
		t.Errorf("ToEnvelope(MsgProp) has type %v, want UNSPECIFIED", e.GetType())
	}
}

func TestEnvelopeAllocations(t *testing.T) {
	e := ToEnvelope(7, sampleMessages()[0])
	pack := testing.AllocsPerRun(100, func() { ToEnvelope(7, sampleAppend) })
	unpack := testing.AllocsPerRun(100, func() {
		if _, err := FromEnvelope(e); err != nil {
			t.Fatal(err)
		}
	})
	if pack > 3 || unpack > 4 {
		t.Errorf("ToEnvelope allocates %.0f times and FromEnvelope %.0f, want at most 3 and 4", pack, unpack)
	}
}

var sampleAppend = sampleMessages()[0]
