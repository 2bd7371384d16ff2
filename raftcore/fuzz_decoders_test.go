package raftcore

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// unmarshalKnownFields unmarshals data into m, discarding unknown fields, and reports success.
func unmarshalKnownFields(data []byte, m proto.Message) bool {
	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m) == nil
}

func mustMarshal(t testing.TB, m proto.Message) []byte {
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// FuzzFromEnvelope checks that FromEnvelope never panics and that ToEnvelope inverts it.
func FuzzFromEnvelope(f *testing.F) {
	for _, m := range sampleMessages() {
		f.Add(mustMarshal(f, ToEnvelope(7, m)))
	}

	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		decodetest.Bounded(t, len(data), decodetest.PerByte, func() {
			var e raftv1.Envelope
			if !unmarshalKnownFields(data, &e) {
				return
			}

			m, err := FromEnvelope(&e)
			if err != nil {
				if !errors.Is(err, rejectionErrorFor(ReasonInvalidMessageType)) &&
					!errors.Is(err, rejectionErrorFor(ReasonUnexpectedField)) {
					t.Errorf("FromEnvelope() = %v, want nil, ReasonInvalidMessageType or ReasonUnexpectedField", err)
				}
				return
			}

			if s := e.GetSnapshot(); s != nil && s.ConfState == nil {
				// Converting to etcd/raft's form and back turns a nil ConfState into an empty one,
				// so expect an empty one.
				s.ConfState = &raftv1.ConfState{}
			}

			if again := ToEnvelope(GroupID(e.GetGroupId()), m); !proto.Equal(again, &e) {
				t.Errorf("ToEnvelope(FromEnvelope(%v)) = %v, want the input", &e, again)
			}
		})
	})
}

// FuzzToEnvelope checks that any etcd/raft message is unchanged after conversion to an envelope and
// back. It checks the same for the conversion of heartbeats to GroupHeartbeat.
func FuzzToEnvelope(f *testing.F) {
	for _, m := range sampleMessages() {
		f.Add(mustMarshal(f, m))
	}

	f.Add(mustMarshal(f, &raftpb.Message{Type: raftpb.MsgProp.Enum()}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var m raftpb.Message
		if !unmarshalKnownFields(data, &m) {
			return
		}

		e := ToEnvelope(7, &m)
		again, err := FromEnvelope(e)
		if sent := toProtoMessageType(m.GetType()) != raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED; !sent {
			if !errors.Is(err, rejectionErrorFor(ReasonInvalidMessageType)) {
				t.Errorf(
					"FromEnvelope(ToEnvelope(%v)) = %v, want ReasonInvalidMessageType for a type "+
						"that is never sent", m.GetType(), err)
			}
			return
		}

		if err != nil || !proto.Equal(ToEnvelope(7, again), e) {
			t.Fatalf("FromEnvelope(%v) = %v, %v, want a message that converts back to the input", e, again, err)
		}

		h, folds := ToGroupHeartbeat(7, &m)
		if !folds {
			return
		}

		unfolded := FromGroupHeartbeat(h)
		back, ok := ToGroupHeartbeat(7, unfolded)
		if !ok || !proto.Equal(back, h) || unfolded.GetType() != m.GetType() {
			t.Errorf("FromGroupHeartbeat(%v) = %v, want a %v that converts back to the input", h, unfolded, m.GetType())
		}
	})
}

// FuzzDecodeEntry checks that DecodeEntry never panics and that a decoded entry encodes to the same
// bytes.
func FuzzDecodeEntry(f *testing.F) {
	for _, e := range sampleEntries() {
		f.Add(e.AppendTo(nil))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		decodetest.Bounded(t, len(data), decodetest.PerByte, func() {
			e, err := DecodeEntry(data)
			if err != nil {
				var newer *NewerVersionError
				if !errors.Is(err, ErrUndecodableEntry) && !errors.As(err, &newer) {
					t.Errorf("DecodeEntry() = %v, want nil, ErrUndecodableEntry or NewerVersionError", err)
				}
				return
			}

			if again := e.AppendTo(nil); !bytes.Equal(again, data) {
				t.Errorf("entry %x re-encodes as %x, want the same bytes", data, again)
			}

			size := 0
			for _, p := range e.Payloads {
				size += len(p)
			}

			if over := len(data) - size; over > EntryOverheadBytesMax(len(e.Payloads)) {
				t.Errorf("entry encoding overhead = %d bytes, want at most %d",
					over, EntryOverheadBytesMax(len(e.Payloads)))
			}
		})
	})
}

// FuzzCanonicalRequest checks that any AppendEntries or RequestVote request either converts to a
// message that is safe to step or is rejected without changing state.
func FuzzCanonicalRequest(f *testing.F) {
	useFixedElectionTimeouts(f)
	f.Add(false, mustMarshal(f, &raftv1.AppendEntriesRequest{
		Header:       newRPCHeader(2),
		Term:         5,
		LeaderId:     2,
		PrevLogIndex: 4,
		PrevLogTerm:  3,
		LeaderCommit: 3,
		Entries:      []*raftv1.LogEntry{{Term: 5, Data: []byte("x")}, {Term: 5, Index: 6}},
	}))

	f.Add(false, mustMarshal(f, &raftv1.AppendEntriesRequest{
		Header:       newRPCHeader(2),
		Term:         6,
		LeaderId:     2,
		PrevLogIndex: 1,
		PrevLogTerm:  1,
		Entries:      []*raftv1.LogEntry{{Term: 2}, {Term: 2}, {Term: 5}},
	}))

	f.Add(true, mustMarshal(f, &raftv1.RequestVoteRequest{
		Header:       newRPCHeader(2),
		CandidateId:  2,
		Term:         5,
		LastLogIndex: 4,
		LastLogTerm:  3,
	}))

	f.Add(true, mustMarshal(f, &raftv1.RequestVoteRequest{
		Header:       newRPCHeader(3),
		CandidateId:  3,
		Term:         5,
		LastLogIndex: 4,
		LastLogTerm:  3,
		PreVote:      true,
	}))

	f.Fuzz(func(t *testing.T, vote bool, data []byte) {
		h := &stepFuzzer{
			t:                       t,
			net:                     startFollower(t, 4, 3, 2, 2, 3),
			votesByTerm:             map[uint64]uint64{},
			appliedStateCheckpoints: []appliedCheckpoint{{1, nil}},
		}

		h.runUntilIdle()
		before := h.captureState()
		decodetest.Bounded(t, len(data), decodetest.PerByte, func() {
			m, err := decodeAppendOrVoteRequest(h.core(), vote, data)
			if err != nil {
				h.checkRejection(err, before)
			} else if m != nil && h.captureState() != before {
				t.Errorf("replica state after converting a request = %+v, want it unchanged: %+v",
					h.captureState(), before)
			} else if m != nil && h.stepMessage(m) {
				h.runUntilIdle()
			}
		})
	})
}

// decodeAppendOrVoteRequest converts a marshaled request to a message. It returns nil, nil if data
// cannot be unmarshaled.
func decodeAppendOrVoteRequest(c *Core, vote bool, data []byte) (*raftpb.Message, error) {
	if vote {
		var req raftv1.RequestVoteRequest
		if !unmarshalKnownFields(data, &req) {
			return nil, nil
		}
		return c.FromRequestVote(&req)
	}

	var req raftv1.AppendEntriesRequest
	if !unmarshalKnownFields(data, &req) {
		return nil, nil
	}
	return c.FromAppendEntries(&req)
}

// FuzzApplyConfChange applies arbitrary membership changes. A rejected change must have no effect.
// An accepted change must yield a membership that etcd/raft can restore, with a known node for
// every member.
func FuzzApplyConfChange(f *testing.F) {
	useFixedElectionTimeouts(f)
	for _, text := range []string{"v4", "l4", "v4 r3", "v4 v5 r1 r2", "r1", "v0"} {
		change := parseConfChange(f, text, map[ReplicaID]NodeID{4: 4, 5: 50})
		f.Add(int32(raftpb.EntryConfChangeV2), mustMarshal(f, change))
		change.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
		f.Add(int32(raftpb.EntryConfChangeV2), mustMarshal(f, change))
	}

	f.Add(int32(raftpb.EntryConfChangeV2), mustMarshal(f, &raftpb.ConfChangeV2{}))
	f.Add(int32(raftpb.EntryConfChange), mustMarshal(f, &raftpb.ConfChange{
		Type:   raftpb.ConfChangeRemoveNode.Enum(),
		NodeId: new(uint64(3)),
	}))
	f.Add(int32(raftpb.EntryNormal), []byte("x"))
	f.Fuzz(func(t *testing.T, kind int32, data []byte) {
		c := newNetworkWithLeader(t, 3, 1).core(1)
		e := &raftpb.Entry{Type: raftpb.EntryType(kind).Enum(), Index: new(uint64(3)), Term: new(uint64(2)), Data: data}
		decodetest.Bounded(t, len(data), decodetest.PerByte, func() {
			// Apply the entry repeatedly, because the first application may enter a joint
			// configuration.
			for range 3 {
				checkApplyConfChange(t, c, e)
			}
		})
	})
}

func checkApplyConfChange(t *testing.T, c *Core, e *raftpb.Entry) {
	before := proto.CloneOf(c.ConfState())
	members := c.Members()
	conf, after, err := c.ApplyConfChange(e)
	if err != nil {
		if !errors.Is(err, ErrInvalidConfChange) || !proto.Equal(conf, before) || !maps.Equal(after, members) ||
			!maps.Equal(after, c.Members()) {
			t.Fatalf("ApplyConfChange() = %v, %v, %v, want the unchanged %v, %v and ErrInvalidConfChange",
				conf, after, err, before, members)
		}
		return
	}

	n := len(conf.GetVoters()) + len(conf.GetLearners()) + len(conf.GetVotersOutgoing())
	if n <= replicasMax && !isConfStateValid(conf) {
		t.Fatalf("ApplyConfChange() = %v, want a valid ConfState", conf)
	}

	for _, id := range slices.Concat(conf.GetVoters(), conf.GetLearners(), conf.GetVotersOutgoing(),
		conf.GetLearnersNext()) {
		if after[ReplicaID(id)] == 0 {
			t.Fatalf("after ApplyConfChange(), replica %d of %v has no node in %v, want one", id, conf, after)
		}
	}

	encoded, err := EncodeMembership(after)
	if err != nil {
		t.Fatal(err)
	}
	if decoded, err := DecodeMembership(encoded); err != nil || !maps.Equal(decoded, after) {
		t.Fatalf("DecodeMembership(EncodeMembership(%v)) = %v, %v, want the input", after, decoded, err)
	}
}
