package protobuf

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// valuesMax limits the values in one record, which bounds the memory that decoding it takes.
const valuesMax = 500_000

// decoder converts the wire format directly, because dynamicpb and protojson cannot limit their
// memory or output.
type decoder struct {
	bounded.Output
	values  int
	isTyped bool
	reader  schema.Reader        // nil except in DecodeValues
	files   *protoregistry.Files // for the content of an Any
	// typeName is written into the outermost object, unless it is empty.
	typeName string
}

// typeKey names the message of a record, if that is not the schema's first one.
const typeKey = "@type"

type fieldValues map[protowire.Number][]wireValue

func (p *parsed) Decode(payload []byte) ([]byte, error) { return p.decode(decoder{}, payload) }

func (p *parsed) DecodeTyped(payload []byte) ([]byte, error) {
	return p.decode(decoder{isTyped: true}, payload)
}

func (p *parsed) DecodeValues(payload []byte, reader schema.Reader) ([]byte, error) {
	return p.decode(decoder{isTyped: true, reader: reader}, payload)
}

// Check skips unknown fields, as Protobuf's parsers do.
func (p *parsed) Check(payload []byte, _ time.Duration) error {
	message, data, err := p.selectMessage(payload)
	if err != nil {
		return err
	}

	d := decoder{Output: bounded.Output{OnlyChecks: true}}
	d.writeMessage(message, []wireValue{{data: data}}, 1)
	_, err = d.Result()
	return err
}

func (p *parsed) decode(d decoder, payload []byte) ([]byte, error) {
	message, data, err := p.selectMessage(payload)
	if err != nil {
		return nil, err
	}

	d.files = p.imports
	if d.isTyped && message != p.file.Messages().Get(0) {
		d.typeName = unescape(string(message.FullName()))
	}

	d.writeMessage(message, []wireValue{{data: data}}, 1)
	return d.Result()
}

// spend counts values, and reports whether decoding may continue.
func (d *decoder) spend(values int) bool {
	d.values += values
	if d.values > valuesMax && d.OK() {
		d.Fail(fmt.Errorf("the record exceeds the limit of %d values", valuesMax))
	}

	return d.OK()
}

// split merges the occurrences of a message and groups its values by field. It skips unknown
// fields.
func (d *decoder) split(message protoreflect.MessageDescriptor, parts []wireValue) fieldValues {
	fields := fieldValues{}
	chosen := map[int]protowire.Number{} // by the index of the oneof
	for _, part := range parts {
		for data := part.data; len(data) > 0 && d.spend(1); {
			number, value, rest, err := readField(data)
			field := message.Fields().ByNumber(number)
			if err != nil {
				d.Fail(fmt.Errorf("the record has an invalid %s: %w", message.FullName(), err))
			}
			data = rest

			// A group has no length, so each level of nesting scans its content again.
			if value.wireType == protowire.StartGroupType {
				d.spend(len(value.data) / 64)
			}

			if field == nil {
				continue
			}
			if oneof := field.ContainingOneof(); oneof != nil && chosen[oneof.Index()] != number {
				delete(fields, chosen[oneof.Index()])
				chosen[oneof.Index()] = number
			}

			fields[number] = d.appendUnpacked(fields[number], field, value)
			if d.FailedAtKey(string(field.Name())) {
				return nil
			}
		}
	}

	return fields
}

func (d *decoder) appendUnpacked(values []wireValue, field protoreflect.FieldDescriptor, value wireValue) []wireValue {
	wireType := wireTypeOf(field)
	if value.wireType == wireType {
		return append(values, value)
	}
	if !field.IsList() || value.wireType != protowire.BytesType || field.Message() != nil {
		d.Fail(fmt.Errorf("the record has the wrong wire type for %s", field.FullName()))
	}

	for data := value.data; len(data) > 0 && d.spend(1); {
		item, rest, err := readValue(data, field.Number(), wireType)
		if err != nil {
			d.Fail(fmt.Errorf("the record has an invalid %s: %w", field.FullName(), err))
		}

		values = append(values, item)
		data = rest
	}

	return values
}

func (d *decoder) writeMessage(message protoreflect.MessageDescriptor, parts []wireValue, depth int) {
	if depth > schema.NestingMax {
		d.Fail(bounded.ErrNesting)
	}
	if !d.OK() {
		return
	}

	if hasOwnJSONForm(message) && d.writeWellKnown(message, parts, depth) {
		return
	}

	fields := d.split(message, parts)
	if d.OnlyChecks {
		d.checkRequired(message, fields)
	}
	if !d.OK() {
		return
	}

	if !d.OnlyChecks && isAny(message) && d.writeAny(fields, depth) {
		return
	}
	if d.isTyped && isDecimal(message) {
		number, ok := decimalOf(fields)
		if ok {
			d.Raw(number.String())
			return
		}
	}

	d.Raw("{")
	if depth == 1 && d.typeName != "" {
		d.Key(typeKey)
		d.Quote(d.typeName)
	}
	if d.reader != nil && isAny(message) {
		d.markOpaque(fields)
	}
	d.writeFields(message, fields, depth)
	d.Raw("}")
}

// writeFields writes the members of the open object.
func (d *decoder) writeFields(message protoreflect.MessageDescriptor, fields fieldValues, depth int) {
	if d.reader != nil {
		d.addDefaults(message, fields)
	}

	for _, number := range slices.Sorted(maps.Keys(fields)) {
		field := message.Fields().ByNumber(number)
		d.Key(string(field.Name()))
		d.writeField(field, fields[number], depth)
		if d.FailedAtKey(string(field.Name())) {
			return
		}
	}
}

func (d *decoder) writeField(field protoreflect.FieldDescriptor, values []wireValue, depth int) {
	switch {
	case field.IsMap():
		d.writeMap(field, values, depth+1)
	case field.IsList():
		d.Raw("[")
		for i := range values {
			d.Next()
			d.writeValue(field, values[i:i+1], depth+1)
			if d.FailedAtIndex(i) {
				break
			}
		}
		d.Raw("]")
	default:
		d.writeValue(field, values, depth)
	}
}

func (d *decoder) checkRequired(message protoreflect.MessageDescriptor, fields fieldValues) {
	required := message.RequiredNumbers()
	for i := 0; i < required.Len() && d.spend(1); i++ {
		if number := required.Get(i); fields[number] == nil {
			d.Fail(errors.New("the required field is missing"))
			d.FailedAtKey(string(message.Fields().ByNumber(number).Name()))
		}
	}
}

func (d *decoder) writeMap(field protoreflect.FieldDescriptor, entries []wireValue, depth int) {
	byKey := map[string][]wireValue{}
	for i := 0; i < len(entries) && d.OK(); i++ {
		entry := d.split(field.Message(), entries[i:i+1])
		byKey[formatScalar(field.MapKey().Kind(), lastValue(entry[1]))] = entry[2]
	}

	d.Raw("{")
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		d.Key(key)
		d.writeValue(field.MapValue(), byKey[key], depth)
	}
	d.Raw("}")
}

func lastValue(values []wireValue) wireValue {
	if len(values) == 0 {
		return wireValue{}
	}

	return values[len(values)-1]
}

func (d *decoder) writeValue(field protoreflect.FieldDescriptor, occurrences []wireValue, depth int) {
	value := lastValue(occurrences)
	switch field.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		d.writeMessage(field.Message(), occurrences, depth+1)
	case protoreflect.StringKind:
		if d.isTyped && d.reader == nil || d.OnlyChecks && field.Syntax() != protoreflect.Proto2 {
			d.ExactQuote(string(value.data))
		} else {
			d.Quote(string(value.data))
		}
	case protoreflect.BytesKind:
		d.Bytes(value.data)
	case protoreflect.FloatKind:
		d.Float(float64(math.Float32frombits(uint32(value.bits))), 32)
	case protoreflect.DoubleKind:
		d.Float(math.Float64frombits(value.bits), 64)
	case protoreflect.EnumKind:
		if symbol := field.Enum().Values().ByNumber(protoreflect.EnumNumber(value.bits)); symbol != nil {
			d.Quote(unescape(string(symbol.Name())))
			return
		}

		d.Raw(formatScalar(protoreflect.Int32Kind, value))
	default:
		d.Raw(formatScalar(field.Kind(), value))
	}
}

// formatScalar formats a value of any kind that a map key can have.
func formatScalar(kind protoreflect.Kind, value wireValue) string {
	switch kind {
	case protoreflect.StringKind:
		return string(value.data)
	case protoreflect.BoolKind:
		return strconv.FormatBool(value.bits != 0)
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		return strconv.FormatInt(int64(int32(value.bits)), 10)
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return strconv.FormatInt(int64(value.bits), 10)
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return strconv.FormatInt(protowire.DecodeZigZag(value.bits), 10)
	default:
		return strconv.FormatUint(value.bits, 10)
	}
}
