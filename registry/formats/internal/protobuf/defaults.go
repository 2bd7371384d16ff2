package protobuf

import (
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// fieldsPerValue is the number of declared fields whose visit counts as one value.
const fieldsPerValue = 256

// addDefaults adds the fields that the wire format omits although they have a value. A field that can
// be unset stays missing, unless it declares a default.
func (d *decoder) addDefaults(message protoreflect.MessageDescriptor, fields fieldValues) {
	declared := message.Fields()
	if !d.spend(declared.Len() / fieldsPerValue) {
		return
	}

	for i := range declared.Len() {
		field := declared.Get(i)
		if !d.reader.MayRead(string(field.Name())) || fields[field.Number()] != nil {
			continue
		}

		switch {
		case !field.HasPresence():
			fields[field.Number()] = nil
		case field.HasDefault() && field.ContainingOneof() == nil:
			fields[field.Number()] = []wireValue{declaredDefault(field)}
		}
	}
}

func declaredDefault(field protoreflect.FieldDescriptor) (value wireValue) {
	switch declared := field.Default(); typed := declared.Interface().(type) {
	case bool:
		value.bits = protowire.EncodeBool(typed)
	case protoreflect.EnumNumber:
		value.bits = uint64(typed)
	case int32, int64:
		value.bits = uint64(declared.Int())
		if wireKind(field) == protoreflect.Sint64Kind {
			value.bits = protowire.EncodeZigZag(declared.Int())
		}
	case uint32, uint64:
		value.bits = declared.Uint()
	case float32:
		value.bits = uint64(math.Float32bits(typed))
	case float64:
		value.bits = math.Float64bits(typed)
	case string:
		value.data = []byte(typed)
	case []byte:
		value.data = typed
	}

	return value
}
