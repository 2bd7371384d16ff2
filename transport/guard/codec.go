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

// Codec returns the protobuf codec for a gRPC server. It decompresses a message only if the memory
// budget allows, and rejects a message that has too many elements for its size. Elements are nested
// messages and repeated strings or bytes, at any depth.
func Codec() encoding.CodecV2 { return codec{packing.Codec()} }

type codec struct{ encoding.CodecV2 }

// DeferredDecode can be passed to RecvMsg in place of a message to control when the message is
// decoded. BeforeDecode is called once the whole message has arrived, and decoding starts when
// BeforeDecode returns.
type DeferredDecode struct {
	Message      proto.Message
	BeforeDecode func()
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	a, ok := v.(*recvState)
	if !ok {
		a = &recvState{destination: v}
	}
	v = a.destination
	if u, ok := v.(*DeferredDecode); ok {
		u.BeforeDecode()
		v = u.Message
	}
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("guard: cannot decode into %T: the type is not a protobuf message", v)
	}
	buf := data.MaterializeToBuffer(packing.Buffers())
	defer buf.Free()
	b, err := a.decompress(buf.ReadOnlyData())
	if err != nil || a.limitErr != nil {
		return err
	}
	if err := checkElements(b, m.ProtoReflect().Descriptor()); err != nil {
		return err
	}
	return proto.Unmarshal(b, m)
}

// TooManyElementsError rejects a message whose decoded form would be far larger than its encoding.
type TooManyElementsError struct{ Bytes, ElementsMax int }

func (e *TooManyElementsError) Error() string {
	return fmt.Sprintf("too many elements in the protobuf message: a message of %d bytes may hold at most %d nested messages and repeated strings", e.Bytes, e.ElementsMax)
}

func checkElements(b []byte, d protoreflect.MessageDescriptor) error {
	if len(b) <= elementLimitMin { // every element takes at least two bytes, so the limit holds
		return nil
	}
	limit := min(elementLimitMin+len(b)/bytesPerElementMin, elementLimitMax)
	if left := messageShapeOf(d).subtractElements(b, limit); left < 0 {
		return &TooManyElementsError{len(b), limit}
	}
	return nil
}

// messageShape records which fields of a protobuf message type count toward the element limit:
// nested messages and repeated strings or bytes. fields is indexed by field number, with nil for
// the fields that do not count.
type messageShape struct{ fields []*elementField }

type elementField struct {
	descriptor protoreflect.MessageDescriptor // nil for string and bytes fields
	once       sync.Once
	shape      *messageShape
}

func (e *elementField) nestedShape() *messageShape {
	e.once.Do(func() {
		if e.descriptor != nil {
			e.shape = messageShapeOf(e.descriptor)
		}
	})
	return e.shape
}

// fieldNumberMax is the highest protobuf field number that counts toward the element limit. No
// schema in use has a nested message or repeated string with a higher number.
const fieldNumberMax = 255

var shapeCache sync.Map // protoreflect.FullName -> *messageShape

func messageShapeOf(d protoreflect.MessageDescriptor) *messageShape {
	if s, ok := shapeCache.Load(d.FullName()); ok {
		return s.(*messageShape)
	}
	s := &messageShape{}
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		n := int(f.Number())
		if n > fieldNumberMax || f.Message() == nil && f.Cardinality() != protoreflect.Repeated {
			continue
		}
		if f.Message() == nil && f.Kind() != protoreflect.StringKind && f.Kind() != protoreflect.BytesKind {
			continue // repeated numbers do not count: each decodes to at most eight bytes
		}
		for len(s.fields) <= n {
			s.fields = append(s.fields, nil)
		}
		s.fields[n] = &elementField{descriptor: f.Message()}
	}
	kept, _ := shapeCache.LoadOrStore(d.FullName(), s)
	return kept.(*messageShape)
}

// subtractElements subtracts the number of elements in b from left and returns the result, which is
// negative if there are too many. b may be malformed. count visits every field of every incoming
// message, so it has fast paths for one-byte tags and lengths.
func (s *messageShape) subtractElements(b []byte, left int) int {
	for len(b) > 0 && left >= 0 {
		number, kind, n := protowire.Number(b[0]>>3), protowire.Type(b[0]&7), 1
		if b[0] >= 0x80 {
			number, kind, n = protowire.ConsumeTag(b)
		}
		if n < 0 {
			return left // malformed; proto.Unmarshal will report the error
		}
		b = b[n:]
		if kind != protowire.BytesType {
			if n = valueLen(number, kind, b); n < 0 {
				return left
			}
			b = b[n:]
			continue
		}
		var content []byte
		if len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) {
			content, n = b[1:1+int(b[0])], 1+int(b[0])
		} else if content, n = protowire.ConsumeBytes(b); n < 0 {
			return left
		}
		b = b[n:]
		if int(number) >= len(s.fields) || s.fields[number] == nil {
			continue
		}
		left--
		if inner := s.fields[number].nestedShape(); inner != nil {
			left = inner.subtractElements(content, left)
		}
	}
	return left
}

// valueLen returns the encoded length of the field value at the start of b, or a negative number if
// the value is malformed.
func valueLen(number protowire.Number, kind protowire.Type, b []byte) int {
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
