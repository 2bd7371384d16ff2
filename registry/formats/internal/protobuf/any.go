package protobuf

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

// The fields of google.protobuf.Any.
const (
	anyURLField   = 1
	anyValueField = 2
	anyURLName    = "type_url"
)

// packedValueKey holds a packed message whose JSON form is not an object of its fields.
const packedValueKey = "value"

func isAny(message protoreflect.MessageDescriptor) bool {
	return message.ParentFile().Path() == "google/protobuf/any.proto"
}

func isTypeMember(item *bounded.Value) bool { return item.Key == typeKey }

// findPacked returns the message that a type URL names, or nil. It finds the well-known types even if
// the schema does not import them.
func findPacked(files *protoregistry.Files, url string) protoreflect.MessageDescriptor {
	name := url[strings.LastIndexByte(url, '/')+1:]
	if bounded.CheckName(name) != nil {
		return nil
	}

	// An error means that the name is unknown, and leaves the result nil.
	found, err := files.FindDescriptorByName(protoreflect.FullName(escapeName(name)))
	if err != nil && strings.HasPrefix(name, "google.protobuf.") {
		found, _ = protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	}

	message, _ := found.(protoreflect.MessageDescriptor)
	return message
}

// writeAny writes the packed message with its type URL. It returns false if the type is unknown or the
// bytes do not fit it. Such an Any is still valid, because parsers do not unpack it.
func (d *decoder) writeAny(fields fieldValues, depth int) bool {
	url := string(lastValue(fields[anyURLField]).data)
	packed, parts := findPacked(d.files, url), []wireValue{lastValue(fields[anyValueField])}
	if packed == nil {
		return false
	}

	checker := decoder{Output: bounded.Output{OnlyChecks: true}, values: d.values}
	checker.writeMessage(packed, parts, depth+1)
	if !d.spend(checker.values-d.values) || !checker.OK() {
		return false
	}

	d.Raw("{")
	d.Key(typeKey)
	d.Quote(url)
	if d.reader != nil && (isAny(packed) || packed.Fields().ByName(anyURLName) == nil) {
		d.Key(anyURLName)
		d.Quote(url)
	}
	if hasOwnJSONForm(packed) || isAny(packed) {
		d.Key(packedValueKey)
		d.writeMessage(packed, parts, depth+1)
	} else {
		d.writeFields(packed, d.split(packed, parts), depth+1)
	}
	d.Raw("}")
	return true
}

// markOpaque gives a filter the type of an Any that writeAny has refused, and keeps the filter from taking the
// fields of the packed message as missing.
func (d *decoder) markOpaque(fields fieldValues) {
	url := string(lastValue(fields[anyURLField]).data)
	d.Key(typeKey)
	d.Quote(url)
	if url != "" {
		d.Key(jsonshape.UnknownTypeKey)
		d.Quote(url)
	}
}

// encodeAny is the inverse of writeAny. v must have the member typeKey.
func (p *parsed) encodeAny(v *bounded.Value) ([]byte, error) {
	url := v.Items[slices.IndexFunc(v.Items, isTypeMember)]
	packed := findPacked(p.imports, url.Text())
	if packed == nil {
		return nil, bounded.AtKey(typeKey, url.Want("the type URL of a message in the schema or its imports"))
	}

	v.Items = slices.DeleteFunc(v.Items, isTypeMember)
	if hasOwnJSONForm(packed) || isAny(packed) {
		if len(v.Items) != 1 || v.Items[0].Key != packedValueKey {
			return nil, bounded.Misfitf("an Any with a %s needs the single field %q", packed.FullName(), packedValueKey)
		}
		v = v.Items[0]
	}

	value, err := p.encodeMessage(packed, v)
	if err != nil {
		return nil, err
	}

	data := appendField(nil, anyURLField, wireValue{wireType: protowire.BytesType, data: []byte(url.Text())})
	if len(value) > 0 {
		data = appendField(data, anyValueField, wireValue{wireType: protowire.BytesType, data: value})
	}
	return data, nil
}
