package protobuf

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// protojsonPrefix matches the start of an error, whose position is not relative to the record.
var protojsonPrefix = regexp.MustCompile(`^proto:.(syntax error )?(\(line \d+:\d+\): )?`)

func (p *parsed) NewEncoder(name string) (schema.Encoder, error) {
	chosen, err := findMessage(p.file, name)
	if err != nil {
		return nil, err
	}

	return func(text []byte) ([]byte, error) {
		v, err := bounded.ParseRecord(text)
		if err != nil {
			return nil, err
		}

		message, err := p.takeType(v, chosen)
		if err != nil {
			return nil, err
		}
		if name != "" && message != chosen {
			return nil, fmt.Errorf("the field %s names another message than %.200q", typeKey, name)
		}

		data, err := p.encodeMessage(message, v)
		if err != nil {
			return nil, errors.New(unescape(err.Error()))
		}

		return slices.Concat(encodeIndexes(indexesOf(message)), data), nil
	}, nil
}

// takeType removes typeKey from a record, and returns the message that it names, or else fallback.
func (p *parsed) takeType(
	v *bounded.Value, fallback protoreflect.MessageDescriptor,
) (protoreflect.MessageDescriptor, error) {
	i := slices.IndexFunc(v.Items, isTypeMember)
	if i < 0 {
		return fallback, nil
	}

	name := v.Items[i]
	if !name.IsString() || name.Text() == "" {
		return nil, bounded.AtKey(typeKey, name.Want("the name of a message"))
	}

	v.Items = slices.Delete(v.Items, i, i+1)
	return findMessage(p.file, name.Text())
}

// findMessage accepts a name with or without the file's package.
func findMessage(file protoreflect.FileDescriptor, name string) (protoreflect.MessageDescriptor, error) {
	if file.Messages().Len() == 0 {
		return nil, errors.New("the schema declares no message")
	}

	first := file.Messages().Get(0)
	if name == "" {
		return first, nil
	}

	var message protoreflect.MessageDescriptor
	scope := file.Messages()
	relative := strings.TrimPrefix(strings.TrimPrefix(escapeName(name), "."), string(file.Package())+".")
	for part := range strings.SplitSeq(relative, ".") {
		message = scope.ByName(protoreflect.Name(part))
		if message == nil || message.IsMapEntry() {
			return nil, fmt.Errorf("the schema declares no message %.200q; use a name such as %s",
				name, unescape(string(first.FullName())))
		}

		scope = message.Messages()
	}

	return message, nil
}

// indexesOf returns the position of a message in each enclosing scope, outermost first.
func indexesOf(message protoreflect.MessageDescriptor) []int {
	if parent, isNested := message.Parent().(protoreflect.MessageDescriptor); isNested {
		return append(indexesOf(parent), message.Index())
	}
	return []int{message.Index()}
}

// encodeIndexes writes the prefix that readIndexes reads.
func encodeIndexes(indexes []int) []byte {
	if slices.Equal(indexes, []int{0}) {
		return []byte{0}
	}

	data := binary.AppendVarint(nil, int64(len(indexes)))
	for _, index := range indexes {
		data = binary.AppendVarint(data, int64(index))
	}

	return data
}

// member is a field with its value in the JSON.
type member struct {
	field protoreflect.FieldDescriptor
	value *bounded.Value
}

// encodeMessage writes the fields in the order of their numbers, and omits implicit defaults. A key
// thus has the same bytes, and the same partition, as from a generated serializer.
func (p *parsed) encodeMessage(message protoreflect.MessageDescriptor, v *bounded.Value) ([]byte, error) {
	if isAny(message) && slices.ContainsFunc(v.Items, isTypeMember) {
		return p.encodeAny(v)
	}
	if hasOwnJSONForm(message) && (!v.IsObject() || !hasTextForm(message)) {
		return encodeWellKnown(message, v)
	}
	if number, ok := v.Decimal(); ok && isDecimal(message) {
		return encodeDecimal(number), nil
	}
	if !v.IsObject() && isDecimal(message) {
		return nil, v.Want("a number without quotes")
	}
	if !v.IsObject() {
		return nil, v.Want("an object for message " + string(message.FullName()))
	}

	members, err := matchFields(message, v)
	if err != nil {
		return nil, err
	}

	var data []byte
	for _, m := range members {
		data, err = p.appendMember(data, m.field, m.value)
		if err != nil {
			return nil, bounded.AtKey(m.value.Key, err)
		}
	}

	return data, nil
}

// matchFields returns the fields that are set, sorted by number.
func matchFields(message protoreflect.MessageDescriptor, v *bounded.Value) (members []member, _ error) {
	keys := map[protoreflect.Descriptor]string{} // of each field and oneof that is set
	for _, item := range v.Items {
		field := message.Fields().ByName(protoreflect.Name(item.Key))
		if field == nil {
			field = message.Fields().ByJSONName(item.Key)
		}
		if field == nil {
			return nil, bounded.AtKey(item.Key, bounded.Misfitf("message %s has no such field", message.FullName()))
		}
		if item.IsNull() && (field.IsList() || !acceptsNull(field)) {
			continue
		}

		if other, ok := keys[field]; ok {
			return nil, bounded.AtKey(item.Key, bounded.Misfitf("the field is already set as %q", other))
		}
		keys[field] = item.Key

		if oneof := field.ContainingOneof(); oneof != nil {
			if other, ok := keys[oneof]; ok {
				return nil, bounded.AtKey(item.Key, bounded.Misfitf("oneof %s already has %q", oneof.Name(), other))
			}
			keys[oneof] = item.Key
		}

		members = append(members, member{field, item})
	}

	for i := range message.RequiredNumbers().Len() {
		field := message.Fields().ByNumber(message.RequiredNumbers().Get(i))
		if _, ok := keys[field]; !ok {
			return nil, bounded.AtKey(string(field.Name()), bounded.Misfitf("the required field is missing"))
		}
	}

	slices.SortFunc(members, func(a, b member) int { return cmp.Compare(a.field.Number(), b.field.Number()) })
	return members, nil
}

// acceptsNull reports whether null is a value of the field's type. Otherwise it means "not set".
func acceptsNull(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && field.Message().FullName() == "google.protobuf.Value" ||
		field.Enum() != nil && field.Enum().FullName() == "google.protobuf.NullValue"
}

func encodeWellKnown(message protoreflect.MessageDescriptor, v *bounded.Value) ([]byte, error) {
	known, err := protoregistry.GlobalTypes.FindMessageByName(message.FullName())
	if err != nil {
		return nil, err
	}

	value := known.New().Interface()
	err = protojson.Unmarshal([]byte(v.Raw), value)
	if err != nil && message.FullName() == "google.protobuf.Timestamp" && !position.HasSubNanoseconds(v.Raw) {
		// Protobuf's JSON form is strict RFC 3339. If no other spelling fits either, its error stays.
		if t, timeErr := position.ParseTime(v.Text(), nil); timeErr == nil {
			err = protojson.Unmarshal([]byte(strconv.Quote(t.UTC().Format(time.RFC3339Nano))), value)
		}
	}
	if err != nil {
		reason := bounded.Printable(protojsonPrefix.ReplaceAllString(err.Error(), ""))
		return nil, bounded.Misfitf("cannot read a %s: %s", message.FullName(), reason)
	}

	return proto.MarshalOptions{Deterministic: true}.Marshal(value)
}

func (p *parsed) appendMember(data []byte, field protoreflect.FieldDescriptor, v *bounded.Value) ([]byte, error) {
	if field.IsMap() {
		return p.appendMap(data, field, v)
	}
	if field.IsList() {
		return p.appendList(data, field, v)
	}

	value, err := p.encodeValue(field, v)
	if err != nil {
		return nil, err
	}
	if !field.HasPresence() && value.bits == 0 && len(value.data) == 0 {
		return data, nil
	}

	return appendField(data, field.Number(), value), nil
}

func (p *parsed) appendList(data []byte, field protoreflect.FieldDescriptor, v *bounded.Value) ([]byte, error) {
	if !v.IsArray() {
		return nil, v.Want("an array")
	}

	var packed []byte
	for i, item := range v.Items {
		value, err := p.encodeValue(field, item)
		switch {
		case err != nil:
			return nil, bounded.AtIndex(i, err)
		case len(data)+len(packed) > bounded.RecordBytesMax:
			return nil, bounded.ErrEncodedSize
		case field.IsPacked():
			packed = appendValue(packed, field.Number(), value)
		default:
			data = appendField(data, field.Number(), value)
		}
	}
	if packed == nil {
		return data, nil
	}

	return appendField(data, field.Number(), wireValue{wireType: protowire.BytesType, data: packed}), nil
}

func (p *parsed) appendMap(data []byte, field protoreflect.FieldDescriptor, v *bounded.Value) ([]byte, error) {
	if !v.IsObject() {
		return nil, v.Want("an object")
	}

	for _, item := range v.Items {
		key, err := p.encodeMapKey(field.MapKey(), item.Key)
		if err != nil {
			return nil, bounded.AtKey(item.Key, err)
		}

		value, err := p.encodeValue(field.MapValue(), item)
		if err != nil {
			return nil, bounded.AtKey(item.Key, err)
		}

		entry := appendField(appendField(nil, field.MapKey().Number(), key), field.MapValue().Number(), value)
		data = appendField(data, field.Number(), wireValue{wireType: protowire.BytesType, data: entry})
	}

	return data, nil
}
