package protobuf

import (
	"bytes"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const wrappersFile = "google/protobuf/wrappers.proto"

func hasOwnJSONForm(message protoreflect.MessageDescriptor) bool {
	path := message.ParentFile().Path()
	return path == wrappersFile || path == "google/protobuf/struct.proto" || hasTextForm(message)
}

// hasTextForm reports whether the JSON form is a string. Some values of such a type have no JSON form,
// and are shown as their fields.
func hasTextForm(message protoreflect.MessageDescriptor) bool {
	switch message.ParentFile().Path() {
	case "google/protobuf/timestamp.proto", "google/protobuf/duration.proto", "google/protobuf/field_mask.proto":
		return true
	}

	return false
}

// writeWellKnown writes a type that has its own JSON form. It returns false if the caller must write
// the fields instead.
func (d *decoder) writeWellKnown(message protoreflect.MessageDescriptor, parts []wireValue, depth int) bool {
	value, err := d.readWellKnown(message, parts, depth)
	if err != nil {
		d.Fail(fmt.Errorf("the record has an invalid %s: %w", message.FullName(), err))
	}
	if !d.OK() || d.OnlyChecks {
		return true
	}

	// The JSON form has quotes around a 64-bit integer, which a filter must see as a number.
	if d.reader == nil || message.ParentFile().Path() != wrappersFile {
		// The white space of protojson varies between builds.
		var compact bytes.Buffer
		text, err := protojson.Marshal(value)
		if err == nil && json.Compact(&compact, text) == nil {
			d.Raw(compact.String())
			return true
		}
	}
	if hasTextForm(message) {
		return false
	}

	d.writeContent(message, d.split(message, parts), depth)
	return true
}

func (d *decoder) readWellKnown(
	message protoreflect.MessageDescriptor, parts []wireValue, depth int,
) (proto.Message, error) {
	known, err := protoregistry.GlobalTypes.FindMessageByName(message.FullName())
	if err != nil {
		return nil, err
	}

	value := known.New().Interface()
	decoding := proto.UnmarshalOptions{Merge: true, RecursionLimit: schema.NestingMax - depth + 1}
	for i := 0; err == nil && i < len(parts) && d.spend(len(parts[i].data)/2); i++ {
		err = decoding.Unmarshal(parts[i].data, value)
	}

	return value, err
}

// writeContent writes the one field of a wrapper, Struct, ListValue or Value. A Value without a kind
// becomes null.
func (d *decoder) writeContent(message protoreflect.MessageDescriptor, fields fieldValues, depth int) {
	field := message.Fields().Get(0)
	for number := range fields { // there is at most one, so the order does not matter
		field = message.Fields().ByNumber(number)
	}

	if field.Enum() != nil {
		d.Raw("null")
		return
	}
	d.writeField(field, fields[field.Number()], depth)
}
