package guard

import (
	"fmt"
	"sync"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/multiraftd/multiraftd/transport/packing"
)

// Codec returns the protobuf codec for a gRPC server. The codec limits the memory that decoding can
// use. It decompresses a message only within Limits.DecompressedBytesMax. It also rejects a message
// that has too many elements for its size. Elements are nested messages and repeated strings or
// bytes, at any depth.
func Codec() encoding.CodecV2 { return codec{packing.Codec()} }

type codec struct{ encoding.CodecV2 }

// DeferredDecode can be passed to RecvMsg in place of a message, to delay decoding. BeforeDecode is
// called once the whole message has arrived, and decoding waits until it returns.
type DeferredDecode struct {
	Message      proto.Message
	BeforeDecode func()
}

// FastDecode can be passed to RecvMsg in place of a message, to try a specialized decoder first.
// Message is decoded only if Try returns false.
//
// Try receives the message as it arrived, which may be compressed, and must not keep a reference to
// data. It must return false for a message that has more than elementsMax elements, before it
// allocates them.
type FastDecode struct {
	Message proto.Message
	Try     func(data mem.BufferSlice, elementsMax int) bool
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	a, ok := v.(*messageReceiveState)
	if !ok {
		a = &messageReceiveState{destinationMessage: v}
	}

	a.recordRead(grpcPrefixBytes + data.Len())
	a.receivedBytes = data.Len()
	v = a.destinationMessage
	if u, ok := v.(*DeferredDecode); ok {
		u.BeforeDecode()
		v = u.Message
	}

	if u, ok := v.(*FastDecode); ok {
		if u.Try(data, elementLimit(data.Len())) {
			return nil
		}
		v = u.Message
	}

	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("guard: cannot decode into %T: the type is not a protobuf message", v)
	}

	buf := data.MaterializeToBuffer(packing.BufferPool())
	defer buf.Free()

	b, err := a.decompress(buf.ReadOnlyData())
	if err != nil || a.limitErr != nil {
		return err
	}
	if err := checkElementCount(b, m.ProtoReflect().Descriptor()); err != nil {
		return err
	}
	return proto.Unmarshal(b, m)
}

// TooManyElementsError rejects a message whose decoded form would be far larger than its encoding.
type TooManyElementsError struct{ Bytes, ElementsMax int }

func (e *TooManyElementsError) Error() string {
	return fmt.Sprintf("too many elements in the protobuf message: "+
		"a message of %d bytes may hold at most %d nested messages and repeated strings", e.Bytes, e.ElementsMax)
}

// elementLimit returns the number of elements that a message of the given size may have.
func elementLimit(messageBytes int) int {
	return min(protoElementsAlwaysAllowed+messageBytes/bytesPerExtraProtoElement, protoElementsMax)
}

func checkElementCount(b []byte, d protoreflect.MessageDescriptor) error {
	if len(b) <= protoElementsAlwaysAllowed { // a message this short cannot exceed the element limit
		return nil
	}
	limit := elementLimit(len(b))
	if left := elementFieldTableOf(d).remainingElementBudget(b, limit); left < 0 {
		return &TooManyElementsError{len(b), limit}
	}
	return nil
}

// elementFieldTable lists the fields of one protobuf message type that checkElementCount counts:
// nested messages and repeated strings or bytes. The slice is indexed by field number, and holds
// nil for the other fields.
type elementFieldTable struct{ fields []*elementField }

type elementField struct {
	descriptor protoreflect.MessageDescriptor // nil for string and bytes fields
	once       sync.Once
	nested     *elementFieldTable
}

func (e *elementField) nestedFieldTable() *elementFieldTable {
	e.once.Do(func() {
		if e.descriptor != nil {
			e.nested = elementFieldTableOf(e.descriptor)
		}
	})
	return e.nested
}

// inspectedFieldNumberMax is the highest protobuf field number that checkElementCount inspects when
// it counts the nested messages and repeated strings in a message. In the schemas that this server
// uses, no field of those types has a higher number.
const inspectedFieldNumberMax = 255

var elementFieldTableCache sync.Map // protoreflect.FullName -> *elementFieldTable

func elementFieldTableOf(d protoreflect.MessageDescriptor) *elementFieldTable {
	if s, ok := elementFieldTableCache.Load(d.FullName()); ok {
		return s.(*elementFieldTable)
	}

	s := &elementFieldTable{}
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		n := int(f.Number())
		if n > inspectedFieldNumberMax || f.Message() == nil && f.Cardinality() != protoreflect.Repeated {
			continue
		}

		if f.Message() == nil && f.Kind() != protoreflect.StringKind && f.Kind() != protoreflect.BytesKind {
			// Repeated numeric fields do not count toward the limit on elements per message. They
			// use little memory: at most eight bytes per value.
			continue
		}

		for len(s.fields) <= n {
			s.fields = append(s.fields, nil)
		}
		s.fields[n] = &elementField{descriptor: f.Message()}
	}

	kept, _ := elementFieldTableCache.LoadOrStore(d.FullName(), s)
	return kept.(*elementFieldTable)
}

// remainingElementBudget counts the nested messages and repeated strings in the encoded message b.
// It returns budget minus that count, which is negative if there are too many. b may be malformed.
//
// It runs for every field of every incoming message, so it has fast paths for one-byte tags and
// lengths.
func (s *elementFieldTable) remainingElementBudget(b []byte, budget int) int {
	for len(b) > 0 && budget >= 0 {
		number := protowire.Number(b[0] >> 3)
		kind := protowire.Type(b[0] & 7)
		n := 1
		if b[0] >= 0x80 {
			number, kind, n = protowire.ConsumeTag(b)
		}
		if n < 0 {
			return budget // malformed; proto.Unmarshal will report the error
		}

		b = b[n:]
		if kind != protowire.BytesType {
			n = encodedValueLen(number, kind, b)
			if n < 0 {
				return budget
			}
			b = b[n:]
			continue
		}

		var content []byte
		if len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) {
			content = b[1 : 1+int(b[0])]
			n = 1 + int(b[0])
		} else if content, n = protowire.ConsumeBytes(b); n < 0 {
			return budget
		}

		b = b[n:]
		if int(number) >= len(s.fields) || s.fields[number] == nil {
			continue
		}

		budget--
		if inner := s.fields[number].nestedFieldTable(); inner != nil {
			budget = inner.remainingElementBudget(content, budget)
		}
	}
	return budget
}

// encodedValueLen returns the encoded length of the field value at the start of b, or a negative
// number if the value is malformed.
func encodedValueLen(number protowire.Number, kind protowire.Type, b []byte) int {
	if kind == protowire.VarintType {
		for i := range b {
			if b[i] < 0x80 {
				return i + 1
			}
		}
		return -1
	}
	return protowire.ConsumeFieldValue(number, kind, b)
}
