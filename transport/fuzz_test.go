package transport

import (
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

func mustMarshal(t testing.TB, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func handshakeRequest(h *raftv1.Handshake) *raftv1.ExchangeRequest {
	return &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Handshake{Handshake: h}}
}

func frameRequest(f *raftv1.Frame) *raftv1.ExchangeRequest {
	return &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: f}}
}

// sampleFrame returns a frame with a header, heartbeats, envelopes, controls and trace contexts.
func sampleFrame() *raftv1.Frame {
	e := newEnvelope(typeAppend, 7, 9, 20)
	from := testIdentity(2, 5, "b")
	e.Snapshot = &raftv1.SnapshotMetadata{
		Index:     3,
		Term:      2,
		ConfState: &raftv1.ConfState{Voters: []uint64{1, 2, 1 << 60}},
	}

	return &raftv1.Frame{
		Header: from.header(),
		Heartbeats: []*raftv1.GroupHeartbeat{{
			GroupId:     7,
			FromReplica: 1,
			ToReplica:   2,
			Term:        3,
			Commit:      4,
			Context:     []byte("12345678"),
		}},
		Envelopes: []*raftv1.Envelope{
			e, newHeartbeat(8, 5, ""), newHeartbeat(8, 6, "12345678"), newEnvelope(typeVote, 8, 9, 0),
			newEnvelope(typeAppend, 7, 10, 3000),
		},
		Controls: []*raftv1.Control{
			{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: 9},
			{Kind: raftv1.Control_KIND_REPLICA_FAILED, GroupId: 7, ReplicaId: 2},
		},
		Traces: []*raftv1.TraceContext{{GroupId: 7, Index: 10, Traceparent: "00-1-2-01"}},
	}
}

// FuzzExchange feeds arbitrary bytes as the first two messages of an Exchange stream. Every
// rejection must be a short error with a gRPC status code. If a handshake is accepted, the
// transport must record the identity in it unchanged, and must accept the same handshake a second
// time.
func FuzzExchange(f *testing.F) {
	good := handshakeFrom(testIdentity(2, 5, "b"), nil)
	f.Add(mustMarshal(f, handshakeRequest(good)), mustMarshal(f, frameRequest(sampleFrame())))
	f.Add(mustMarshal(f, handshakeRequest(handshakeFrom(testIdentity(3, 9, "b"), nil))),
		mustMarshal(f, handshakeRequest(good)))
	for _, c := range refusedHandshakes {
		f.Add(mustMarshal(f, handshakeRequest(c.h)), []byte{})
	}

	f.Fuzz(func(t *testing.T, first, next []byte) {
		s := newPeerIdentityTracker(testIdentity(1, 1, "a"), lookupOnlyNode3, onlyNode2HasAddress)
		if err := s.admitHandshake(good); err != nil {
			t.Fatal(err)
		}

		decodetest.Bounded(t, len(first)+len(next), decodetest.PerByte, func() {
			var opened, followed raftv1.ExchangeRequest
			if proto.Unmarshal(first, &opened) != nil || proto.Unmarshal(next, &followed) != nil {
				return
			}

			h := opened.GetHandshake()
			frame := followed.GetFrame()
			x := &inboundStream{header: h.GetHeader()}
			checkRejectionError(t, x.checkFrame(frame))
			new(Counters).countReceivedFrame(frame)
			checkRejectionError(t, s.checkUnaryCallHeader(frame.GetHeader()))

			err := s.admitHandshake(h)
			checkRejectionError(t, err)
			if err != nil {
				return
			}

			seen := s.lastIdentityByNode[h.GetHeader().GetFromNode()]
			if !seen.matchesHeader(h.GetHeader()) || seen.dataDirID != h.GetStoreId() {
				t.Errorf("admitHandshake(%v) recorded %+v, want the identity in the handshake", h, seen)
			}
			if err := s.admitHandshake(h); err != nil {
				t.Errorf("repeating an accepted handshake failed: %v", err)
			}
			checkRejectionError(t, s.checkUnaryCallHeader(frame.GetHeader()))
		})
	})
}

const rejectionErrorBytesMax = 512

func checkRejectionError(t *testing.T, err error) {
	t.Helper()
	if err != nil && (errorStatusMappingIndex(err) < 0 || len(err.Error()) > rejectionErrorBytesMax) {
		t.Errorf("rejection error has %d bytes, want at most %d and a gRPC status mapping: %.100v",
			len(err.Error()), rejectionErrorBytesMax, err)
	}
}

// FuzzOutbox queues arbitrary messages and then drains the Outbox. It checks that no encoded frame
// is larger than the Outbox estimated. It also checks that each Raft group's messages, other than
// heartbeats, come out in order and unchanged.
func FuzzOutbox(f *testing.F) {
	f.Add(mustMarshal(f, sampleFrame()), uint16(1000))
	f.Add(mustMarshal(f, sampleFrame()), uint16(0))
	f.Add(mustMarshal(f, &raftv1.Frame{
		Envelopes: []*raftv1.Envelope{newEnvelope(typeAppend, 7, 1, 5000), newEnvelope(typeAppend, 7, 2, 9000), {}},
	}), uint16(1))
	f.Fuzz(func(t *testing.T, data []byte, fill uint16) {
		var sent raftv1.Frame
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, &sent) != nil {
			return
		}

		o := connectedOutbox(OutboxLimits{EnvelopeBytesMax: 8 << 10, QueueBytesMax: 16 << 10})
		byGroup := map[uint64][]*raftv1.Envelope{}
		for _, e := range sent.GetEnvelopes() {
			if got, most := encodedEnvelopeSize(e), estimateEnvelopeBytes(e); got > most {
				t.Errorf("encoded envelope has %d bytes, want at most the estimated %d: %v", got, most, e)
			}
			outcome := o.Add(e)
			if outcome == Queued && e.GetType() != typeHeartbeat && e.GetType() != typeHeartbeatResp {
				byGroup[e.GetGroupId()] = append(byGroup[e.GetGroupId()], e)
			}
		}

		for _, c := range sent.GetControls() {
			outcome := o.AddControlMessage(c)
			if outcome.Dropped() && len(sent.GetControls()) <= queuedControlMessagesMax {
				t.Errorf("AddControlMessage below the queue limit = %v, want it not dropped", outcome)
			}
		}

		for o.HasFrameToSend() {
			before := o.queuedBytes
			frame := o.TakeFrame(int(fill))
			if got := proto.Size(frame); got > before-o.queuedBytes {
				t.Fatalf("TakeFrame returned %d bytes, want at most the %d released from the queue",
					got, before-o.queuedBytes)
			}

			for _, e := range frame.GetEnvelopes() {
				waiting := byGroup[e.GetGroupId()]
				if len(waiting) == 0 || !proto.Equal(waiting[0], e) {
					t.Fatalf("TakeFrame returned envelope %v, want the first of its Raft group's queue %v", e, waiting)
				}
				byGroup[e.GetGroupId()] = waiting[1:]
			}
		}

		for group, left := range byGroup {
			if len(left) > 0 {
				t.Errorf("Raft group %d: TakeFrame never returned the queued envelopes %v", group, left)
			}
		}

		if o.queuedBytes != 0 || len(o.bulkEnvelopesPerGroup) != 0 {
			t.Errorf("drained outbox has %d queued bytes and bulk envelope counts %v, want none",
				o.queuedBytes, o.bulkEnvelopesPerGroup)
		}
	})
}

// encodedEnvelopeSize returns the number of bytes that the Raft message e takes in an encoded
// frame.
func encodedEnvelopeSize(e *raftv1.Envelope) int {
	return protowire.SizeTag(3) + protowire.SizeBytes(proto.Size(e))
}
