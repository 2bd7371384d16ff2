package protobuf

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

// The fields of confluent.type.Decimal.
const (
	decimalValueField     = 1
	decimalPrecisionField = 2
	decimalScaleField     = 3
)

// isDecimal checks the fields too, because a reference can declare another type with the name.
func isDecimal(message protoreflect.MessageDescriptor) bool {
	has := func(number protowire.Number, kind protoreflect.Kind) bool {
		field := message.Fields().ByNumber(number)
		return field != nil && field.Kind() == kind && !field.IsList()
	}

	return message.FullName() == "confluent.type.Decimal" && message.Fields().Len() == 3 &&
		has(decimalValueField, protoreflect.BytesKind) && has(decimalPrecisionField, protoreflect.Uint32Kind) &&
		has(decimalScaleField, protoreflect.Int32Kind)
}

// decimalOf fails for a decimal that is too large to show, or that readers round to its precision.
func decimalOf(fields fieldValues) (bounded.Decimal, bool) {
	data := lastValue(fields[decimalValueField]).data
	precision := int64(uint32(lastValue(fields[decimalPrecisionField]).bits))
	scale := int(int32(lastValue(fields[decimalScaleField]).bits))
	if len(data) > bounded.DecimalBytesMax || scale > bounded.DecimalScaleMax || scale < -bounded.DecimalScaleMax {
		return bounded.Decimal{}, false
	}

	number := bounded.DecimalOf(data, scale)
	return number, precision == 0 || int64(number.Precision()) <= precision
}

// encodeDecimal sets the precision to the number of digits, as Java's BigDecimal does.
func encodeDecimal(number bounded.Decimal) []byte {
	data := appendField(nil, decimalValueField, wireValue{wireType: protowire.BytesType, data: number.Bytes(0)})
	data = appendField(data, decimalPrecisionField, wireValue{bits: uint64(number.Precision())})
	if number.Scale != 0 {
		data = appendField(data, decimalScaleField, wireValue{bits: uint64(number.Scale)})
	}

	return data
}
