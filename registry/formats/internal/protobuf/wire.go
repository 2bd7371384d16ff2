package protobuf

import (
	"encoding/binary"
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/multiraftd/multiraftd/registry/schema"
)

var errIndexes = errors.New("the record's message indexes do not select a message of its schema")

// wireValue is one encoded value. Its wire type determines whether bits or data is set.
type wireValue struct {
	wireType protowire.Type
	bits     uint64
	data     []byte
}

// readIndexes reads Confluent's prefix: a count and that many indexes, each a zigzag varint. A
// count of zero selects the first message.
func readIndexes(data []byte) (indexes []int, rest []byte, err error) {
	count, size := binary.Varint(data)
	if size <= 0 || count < 0 || count > schema.NestingMax {
		return nil, nil, errIndexes
	}

	data = data[size:]
	indexes = make([]int, max(1, count))
	for i := range count {
		index, size := binary.Varint(data)
		if size <= 0 || index < 0 || index > listItemsMax {
			return nil, nil, errIndexes
		}
		indexes[i], data = int(index), data[size:]
	}

	return indexes, data, nil
}

func readField(data []byte) (number protowire.Number, value wireValue, rest []byte, err error) {
	number, wireType, size := protowire.ConsumeTag(data)
	if size < 0 {
		return 0, value, nil, protowire.ParseError(size)
	}

	value, rest, err = readValue(data[size:], number, wireType)
	return number, value, rest, err
}

func readValue(data []byte, number protowire.Number, wireType protowire.Type) (wireValue, []byte, error) {
	value := wireValue{wireType: wireType}
	var size int
	switch wireType {
	case protowire.VarintType:
		value.bits, size = protowire.ConsumeVarint(data)
	case protowire.Fixed32Type:
		var bits uint32
		bits, size = protowire.ConsumeFixed32(data)
		value.bits = uint64(bits)
	case protowire.Fixed64Type:
		value.bits, size = protowire.ConsumeFixed64(data)
	case protowire.BytesType:
		value.data, size = protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		value.data, size = protowire.ConsumeGroup(number, data)
	default:
		return value, nil, errors.New("invalid wire type")
	}
	if size < 0 {
		return value, nil, protowire.ParseError(size)
	}

	return value, data[size:], nil
}

func wireTypeOf(field protoreflect.FieldDescriptor) protowire.Type {
	switch wireKind(field) {
	case protoreflect.Int64Kind, protoreflect.Sint64Kind:
		return protowire.VarintType
	case protoreflect.Fixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	default:
		return protowire.BytesType
	}
}
