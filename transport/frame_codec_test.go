package transport

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// splitIntoBuffers returns a copy of b in buffers of the given size.
func splitIntoBuffers(b []byte, size int) (data mem.BufferSlice) {
	for part := range slices.Chunk(bytes.Clone(b), size) {
		data = append(data, mem.SliceBuffer(part))
	}
	return data
}

// setAllFields sets every field of m and of its nested messages. The values differ between fields.
func setAllFields(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		if !field.IsList() {
			m.Set(field, sampleValue(field, m.NewField(field)))
			continue
		}

		list := m.Mutable(field).List()
		for range 3 {
			list.Append(sampleValue(field, list.NewElement()))
		}
	}
}

func sampleValue(field protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
	n := int(field.Number())
	switch field.Kind() {
	case protoreflect.MessageKind:
		setAllFields(empty.Message())
		return empty
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOf(protoreflect.EnumNumber(-n))
	case protoreflect.StringKind:
		return protoreflect.ValueOf(string(field.Name()))
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(field.FullName()))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOf(int64(-n))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOf(uint32(n))
	}
	return protoreflect.ValueOf(uint64(n) << (4 * n % 57))
}

// frameWithCommonFields returns a frame in which every field of the schema is set, except for the
// rare ones.
func frameWithCommonFields() *raftv1.Frame {
	f := &raftv1.Frame{}
	setAllFields(f.ProtoReflect())
	f.Report = nil
	f.Traces = nil
	f.EntryPart = nil
	f.PingMicros, f.PongMicros, f.Reverse, f.FramesReceived = 0, 0, false, 0
	for i := range f.Envelopes {
		f.Envelopes[i].Snapshot = nil
		f.Controls[i].OutOfSyncNodes, f.Controls[i].AclsUnconfirmed, f.Controls[i].TransferReason = nil, false, 0
		f.Controls[i].GroupIds, f.Controls[i].ReplicaIds, f.Controls[i].Terms = nil, nil, nil
	}

	f.Envelopes[1].Entries[1].Data = bytes.Repeat([]byte("large"), referencedEntryBytesMin/4)
	f.Controls[1].CompactionRoomBytes = new(uint64(0))
	return f
}

// TestFrameCodecHandlesCommonFields fails if the schema has a field that the codec lacks.
func TestFrameCodecHandlesCommonFields(t *testing.T) {
	f := frameWithCommonFields()
	for i := range uint64(2 * MessagesPerBlock) {
		f.Heartbeats = append(f.Heartbeats, &raftv1.GroupHeartbeat{GroupId: i})
		f.Envelopes = append(f.Envelopes, newEnvelope(typeAppend, i, i, int(i)))
	}

	want := mustMarshal(t, frameRequest(f))
	if got := encodeFrame(poisoningPool{}, mustMarshal(t, f.Header), f).Materialize(); !bytes.Equal(got, want) {
		t.Errorf("encodeFrame() = %x, want %x", got, want)
	}

	var d frameDecoder
	for _, size := range []int{1, 2, 7, 100, len(want), len(want)} {
		data := splitIntoBuffers(want, size)
		got := d.decode(data, math.MaxInt)
		for _, b := range data {
			clear(b.ReadOnlyData()) // gRPC reuses its buffers
		}

		if !proto.Equal(got, f) {
			t.Errorf("decode(buffers of %d bytes) = %v, want %v", size, got, f)
		}
	}
}

func TestEncodeFrameRefersToLargeEntries(t *testing.T) {
	f := frameWithCommonFields()
	large := f.Envelopes[1].Entries[1].Data
	parts := encodeFrame(poisoningPool{}, nil, f)
	if len(parts) != 3 || &parts[1].ReadOnlyData()[0] != &large[0] {
		t.Errorf("encodeFrame() returned %d parts, want 3 with the large entry's own data in the middle", len(parts))
	}
}

// TestFrameDecoderKeepsElementLimit checks that the guard's codec accepts the same number of
// elements with and without the frameDecoder.
func TestFrameDecoderKeepsElementLimit(t *testing.T) {
	for name, build := range map[string]func(n int) *raftv1.Frame{
		"heartbeats": func(n int) *raftv1.Frame { return &raftv1.Frame{Heartbeats: make([]*raftv1.GroupHeartbeat, n)} },
		"envelopes":  func(n int) *raftv1.Frame { return &raftv1.Frame{Envelopes: make([]*raftv1.Envelope, n)} },
		"controls":   func(n int) *raftv1.Frame { return &raftv1.Frame{Controls: make([]*raftv1.Control, n)} },
		"entries": func(n int) *raftv1.Frame {
			return &raftv1.Frame{Envelopes: []*raftv1.Envelope{{Entries: make([]*raftv1.LogEntry, n)}}}
		},
	} {
		outcomes := map[bool]bool{}
		for n := 10918; n < 10926; n++ { // elements of two bytes reach the limit in this range
			f := build(n)
			f.Header = &raftv1.Header{}
			data := splitIntoBuffers(mustMarshal(t, frameRequest(f)), 16<<10)
			isAllowed := guard.Codec().Unmarshal(data, &raftv1.ExchangeRequest{}) == nil
			outcomes[isAllowed] = true

			r := newFrameReceiver(nil)
			err := guard.Codec().Unmarshal(data, &r.target)
			if (err == nil) != isAllowed || (r.decoded != nil) != isAllowed {
				t.Errorf("Unmarshal(%d %s) = %v with decoded = %t, want accepted = %t",
					n, name, err, r.decoded != nil, isAllowed)
			}
		}

		if len(outcomes) != 2 {
			t.Errorf("%s: outcomes = %v, want frames on both sides of the limit", name, outcomes)
		}
	}
}

// FuzzFrameCodec compares frameDecoder with proto.Unmarshal, and encodeFrame with proto.Marshal.
func FuzzFrameCodec(f *testing.F) {
	nest := func(n protowire.Number, parts ...[]byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, n, protowire.BytesType), slices.Concat(parts...))
	}

	all := &raftv1.Frame{}
	setAllFields(all.ProtoReflect())
	common := mustMarshal(f, frameRequest(frameWithCommonFields()))
	for _, seed := range [][]byte{
		common,
		common[:len(common)-1],
		slices.Concat(common, common),
		mustMarshal(f, frameRequest(all)),
		mustMarshal(f, frameRequest(&raftv1.Frame{Envelopes: all.Envelopes})),
		mustMarshal(f, frameRequest(&raftv1.Frame{Controls: all.Controls})),
		mustMarshal(f, frameRequest(&raftv1.Frame{Traces: all.Traces})),
		mustMarshal(f, frameRequest(&raftv1.Frame{Report: all.Report})),
		mustMarshal(f, frameRequest(&raftv1.Frame{EntryPart: all.EntryPart})),
		nest(2, nest(1, []byte{5 << 3, 1}), nest(1, []byte{6 << 3, 2})),    // two headers
		nest(2, nest(1, nest(1, []byte{0xff}))),                            // invalid UTF-8
		nest(2, nest(4), nest(3, []byte{5 << 3, 1, 1 << 3, 2, 5 << 3, 3})), // any order, repeated scalar
		nest(2, nest(3, nest(8, []byte{15 << 3, 1}))),                      // unknown field
		nest(2, nest(3, nest(1))),                                          // wrong wire type
		nest(2, nest(3, []byte{1 << 3}), nest(3)),                          // value beyond its message
		nest(2, nest(3, []byte{12<<3 | 2, 2}), nest(3)),                    // length beyond its message
		nest(2, nest(2, []byte{0x88, 0, 0x81, 0})),                         // padded varints
	} {
		f.Add(seed, uint16(3))
		f.Add(seed, uint16(16<<10))
	}

	f.Fuzz(func(t *testing.T, b []byte, bufferBytes uint16) {
		checkFrameCodec(t, new(frameDecoder), b, 1+int(bufferBytes))
	})
}

// TestFrameCodecMatchesProtoOnBitFlips uses one decoder throughout, to cover its cached header.
func TestFrameCodecMatchesProtoOnBitFlips(t *testing.T) {
	f := frameWithCommonFields()
	f.Heartbeats = f.Heartbeats[:1]
	f.Envelopes = f.Envelopes[:1]
	f.Controls = f.Controls[:1]
	b := mustMarshal(t, frameRequest(f))

	var d frameDecoder
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		checkFrameCodec(t, &d, b, 1+bit%len(b))
		b[bit/8] ^= 1 << (bit % 8)
	}
}

func checkFrameCodec(t *testing.T, d *frameDecoder, b []byte, bufferBytes int) {
	var want raftv1.ExchangeRequest
	err := proto.Unmarshal(b, &want)
	got := d.decode(splitIntoBuffers(b, bufferBytes), math.MaxInt)
	if got != nil && (err != nil || !proto.Equal(frameRequest(got), &want)) {
		t.Fatalf("decode(%x) = %v, but proto.Unmarshal() = %v, %v", b, got, &want, err)
	}

	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, &want) == nil && want.GetFrame() != nil {
		checkFrameRoundTrip(t, want.GetFrame())
	}
}

func checkFrameRoundTrip(t *testing.T, f *raftv1.Frame) {
	if f.Header == nil {
		f.Header = &raftv1.Header{}
	}

	header := mustMarshal(t, f.Header)
	encoded := encodeFrame(poisoningPool{}, header, f)
	if encoded == nil {
		return
	}
	defer encoded.Free()

	if got, want := encoded.Materialize(), mustMarshal(t, frameRequest(f)); !bytes.Equal(got, want) {
		t.Fatalf("encodeFrame(%v) = %x, want %x", f, got, want)
	}
	if got := new(frameDecoder).decode(encoded, math.MaxInt); len(header) <= handshakeBytesMax && !proto.Equal(got, f) {
		t.Fatalf("decode(encodeFrame(%v)) = %v, want the same frame", f, got)
	}
}
