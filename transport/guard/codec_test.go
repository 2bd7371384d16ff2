package guard

import (
	"bytes"
	"errors"
	"runtime"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// encodeRepeatedField encodes a length-delimited field n times with the given content.
func encodeRepeatedField(field protowire.Number, n int, content []byte) []byte {
	one := protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), content)
	return bytes.Repeat(one, n)
}

func encodeSingleField(field protowire.Number, content []byte) []byte {
	return encodeRepeatedField(field, 1, content)
}

func decode(b []byte, m proto.Message) error {
	return Codec().Unmarshal(mem.BufferSlice{mem.SliceBuffer(b)}, m)
}

func TestCodecRejectsTooManyElements(t *testing.T) {
	const many = 1 << 20
	for name, row := range map[string]struct {
		b []byte
		m proto.Message
	}{
		"items": {encodeRepeatedField(1, many, nil), new(multiraftv1.AppendRequest)},
		"records": {encodeSingleField(1, encodeSingleField(5, encodeRepeatedField(1, many, nil))),
			new(multiraftv1.AppendOnceRequest)},
		"headers of one record": {
			encodeSingleField(1, encodeSingleField(5, encodeSingleField(1, encodeRepeatedField(3, many, nil)))),
			new(multiraftv1.AppendOnceRequest),
		},
		"envelopes": {encodeSingleField(2, encodeRepeatedField(3, many, nil)),
			new(raftv1.ExchangeRequest)},
		"heartbeats": {encodeSingleField(2, encodeRepeatedField(2, many, nil)),
			new(raftv1.ExchangeRequest)},
		"entries": {encodeRepeatedField(6, many, nil), new(raftv1.AppendEntriesRequest)},
		"traces": {encodeSingleField(2, encodeRepeatedField(5, many, nil)),
			new(raftv1.ExchangeRequest)},
		"one field again and again": {encodeRepeatedField(1, many, nil), new(raftv1.AppendEntriesRequest)},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := decode(row.b, row.m)
			runtime.ReadMemStats(&after)
			var many *TooManyElementsError
			if !errors.As(err, &many) || many.Bytes != len(row.b) || many.ElementsMax != protoElementsMax {
				t.Fatalf("decode = %v, want TooManyElementsError with Bytes %d and ElementsMax %d",
					err, len(row.b), protoElementsMax)
			}
			if took := after.TotalAlloc - before.TotalAlloc; took > 1<<20 {
				t.Errorf("rejecting a %d-byte message allocated %d bytes, want at most 1 MiB", len(row.b), took)
			}
		})
	}
}

func TestCodecAcceptsLargeValidMessages(t *testing.T) {
	items := &multiraftv1.AppendRequest{}
	for i := range uint64(8192) {
		items.Items = append(items.Items, &multiraftv1.AppendItem{RequestId: i})
	}

	frame := &raftv1.Frame{}
	for i := range uint64(80_000) { // heartbeats for 80,000 Raft groups take about 1 MiB
		frame.Heartbeats = append(frame.Heartbeats, &raftv1.GroupHeartbeat{
			GroupId:     i + 200,
			FromReplica: 1,
			ToReplica:   2,
			Term:        1,
			Commit:      1,
		})
	}

	for i := range uint64(1 << 14) {
		frame.Envelopes = append(frame.Envelopes, &raftv1.Envelope{
			GroupId:     i,
			FromReplica: 1,
			ToReplica:   2,
			Type:        1,
			Entries:     []*raftv1.LogEntry{{Term: 1, Index: i, Data: make([]byte, 20)}},
		})
	}

	for name, m := range map[string]proto.Message{
		"items": items,
		"records": &multiraftv1.AppendItem{
			Content: &multiraftv1.AppendItem_Records{
				Records: &multiraftv1.RecordList{Records: make([]*multiraftv1.Record, 8000)},
			},
		},
		"a frame":    &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: frame}},
		"one batch":  &multiraftv1.AppendItem{Content: &multiraftv1.AppendItem_Batch{Batch: make([]byte, 8<<20)}},
		"groups":     &multiraftv1.NodeStatusRequest{GroupIds: make([]uint64, 100_000)},
		"no content": &multiraftv1.AppendRequest{},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}

		got := m.ProtoReflect().New().Interface()
		if err := decode(b, got); err != nil || proto.Size(got) != len(b) {
			t.Errorf("%s: decode = %v with a message of %d bytes, want nil and %d bytes",
				name, err, proto.Size(got), len(b))
		}
	}
}

func TestCodecRejectsMalformedMessages(t *testing.T) {
	long := bytes.Repeat([]byte{0xff}, protoElementsAlwaysAllowed+1)
	for name, b := range map[string][]byte{
		"short":   {0xff},
		"long":    long,
		"cut off": append(encodeRepeatedField(1, 5000, nil), 0x0a, 0xff, 0xff, 0xff, 0x7f),
	} {
		if err := decode(b, new(multiraftv1.AppendRequest)); err == nil {
			t.Errorf("%s: decoding a malformed message succeeded, want an error", name)
		}
	}

	if err := Codec().Unmarshal(nil, "text"); err == nil {
		t.Error("Unmarshal into a string succeeded, want an error")
	}
}

// FuzzCodecElementLimit checks that the codec accepts no message that has too many nested messages
// or repeated strings for its size.
func FuzzCodecElementLimit(f *testing.F) {
	f.Add(encodeRepeatedField(1, 10_000, nil))
	f.Add(encodeSingleField(2, encodeRepeatedField(3, 10_000, encodeSingleField(8, nil))))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range []proto.Message{
			new(multiraftv1.AppendRequest),
			new(raftv1.ExchangeRequest),
			new(raftv1.AppendEntriesRequest),
			new(multiraftv1.NodeStatusRequest),
		} {
			limit := min(protoElementsAlwaysAllowed+len(b)/bytesPerExtraProtoElement, protoElementsMax)
			left := elementFieldTableOf(m.ProtoReflect().Descriptor()).remainingElementBudget(b, len(b)+1)
			if err := decode(b, m); err == nil && len(b) > protoElementsAlwaysAllowed && len(b)+1-left > limit {
				t.Errorf("decoding %T accepted %d elements in %d bytes, want at most %d elements",
					m, len(b)+1-left, len(b), limit)
			}
		}
	})
}

func BenchmarkMarshalFrame(b *testing.B) {
	m := &raftv1.ExchangeRequest{
		Message: &raftv1.ExchangeRequest_Frame{
			Frame: &raftv1.Frame{
				Envelopes: []*raftv1.Envelope{{Entries: []*raftv1.LogEntry{{Data: make([]byte, 64<<10)}}}},
			},
		},
	}

	for b.Loop() {
		data, err := Codec().Marshal(m)
		if err != nil {
			b.Fatal(err)
		}
		data.Free()
	}
}

func BenchmarkUnmarshalFrame(b *testing.B) {
	frame := &raftv1.Frame{}
	for i := range uint64(300) {
		frame.Envelopes = append(frame.Envelopes, &raftv1.Envelope{
			GroupId:     i,
			FromReplica: 1,
			ToReplica:   2,
			Type:        1,
			Term:        7,
			LogTerm:     7,
			Index:       1 << 20,
			Commit:      1 << 20,
			Entries:     []*raftv1.LogEntry{{Term: 7, Index: 1<<20 + 1, Data: make([]byte, 200)}},
		})
	}

	wire, err := proto.Marshal(&raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: frame}})
	if err != nil {
		b.Fatal(err)
	}

	b.Run("counting", func(b *testing.B) {
		for b.Loop() {
			if err := checkElementCount(wire, new(raftv1.ExchangeRequest).ProtoReflect().Descriptor()); err != nil {
				b.Fatal(err)
			}
		}
	})

	b.Run("unpacking", func(b *testing.B) {
		for b.Loop() {
			if err := proto.Unmarshal(wire, new(raftv1.ExchangeRequest)); err != nil {
				b.Fatal(err)
			}
		}
	})
}
