package protobuf

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

// encodeValue converts one value of a field's type.
func (p *parsed) encodeValue(field protoreflect.FieldDescriptor, v *bounded.Value) (value wireValue, err error) {
	value.wireType = wireTypeOf(field)
	switch field.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		value.data, err = p.encodeMessage(field.Message(), v)
	case protoreflect.StringKind:
		value.data = []byte(v.Text())
		if !v.IsString() {
			err = v.Want("a string")
		}
	case protoreflect.BytesKind:
		value.data, err = v.Bytes()
	case protoreflect.BoolKind:
		value.bits = protowire.EncodeBool(v.Raw == "true")
		if !v.IsBool() {
			err = v.Want("true or false")
		}
	case protoreflect.EnumKind:
		value.bits, err = encodeEnum(field, v)
	default:
		value.bits, err = encodeNumber(field.Kind(), unquoteNumber(v))
	}

	return value, err
}

// unquoteNumber removes the quotes that Protobuf's JSON mapping allows around a number.
func unquoteNumber(v *bounded.Value) *bounded.Value {
	if !v.IsString() {
		return v
	}

	text := v.Text()
	if text == "" || !(&bounded.Value{Raw: text}).IsNumber() {
		return v
	}

	number, err := bounded.ParseRecord([]byte(text))
	if err != nil {
		return v // the caller reports that the string is no number
	}

	return number
}

func encodeNumber(kind protoreflect.Kind, v *bounded.Value) (uint64, error) {
	bits := 64
	switch kind {
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind, protoreflect.Uint32Kind,
		protoreflect.Fixed32Kind:
		bits = 32
	}

	switch kind {
	case protoreflect.FloatKind:
		value, err := v.Float(32)
		return uint64(math.Float32bits(float32(value))), err
	case protoreflect.DoubleKind:
		value, err := v.Float(64)
		return math.Float64bits(value), err
	case protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.Fixed32Kind, protoreflect.Fixed64Kind:
		return v.Uint(bits)
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		value, err := v.Int(bits)
		return protowire.EncodeZigZag(value), err
	default:
		value, err := v.Int(bits)
		return uint64(value), err
	}
}

// encodeEnum accepts a name or a number. Only an open enum can hold a number without a name.
func encodeEnum(field protoreflect.FieldDescriptor, v *bounded.Value) (uint64, error) {
	enum := field.Enum()
	if v.IsNull() && acceptsNull(field) {
		return 0, nil
	}
	if symbol := findEnumValue(enum, v.Text()); symbol != nil {
		return uint64(symbol.Number()), nil
	}

	number, err := v.Int(32)
	if err != nil || enum.IsClosed() && enum.Values().ByNumber(protoreflect.EnumNumber(number)) == nil {
		return 0, v.Want("a value of enum " + string(enum.FullName()))
	}

	return uint64(number), nil
}

// encodeMapKey accepts one spelling of each key, so that two members cannot become one entry.
func (p *parsed) encodeMapKey(field protoreflect.FieldDescriptor, key string) (value wireValue, err error) {
	if field.Kind() == protoreflect.StringKind {
		return wireValue{wireType: protowire.BytesType, data: []byte(key)}, nil
	}

	v, err := bounded.ParseRecord([]byte(key))
	if err == nil {
		value, err = p.encodeValue(field, v)
	}
	if err != nil || formatScalar(field.Kind(), value) != key {
		return value, bounded.Misfitf("the key is not a valid %s", field.Kind())
	}

	return value, nil
}

func appendField(data []byte, number protowire.Number, value wireValue) []byte {
	return appendValue(protowire.AppendTag(data, number, value.wireType), number, value)
}

// appendValue is the inverse of readValue.
func appendValue(data []byte, number protowire.Number, value wireValue) []byte {
	switch value.wireType {
	case protowire.VarintType:
		return protowire.AppendVarint(data, value.bits)
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(data, uint32(value.bits))
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(data, value.bits)
	case protowire.StartGroupType:
		return protowire.AppendGroup(data, number, value.data)
	default:
		return protowire.AppendBytes(data, value.data)
	}
}
