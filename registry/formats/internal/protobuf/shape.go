package protobuf

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
)

// shapeBuilder converts each message once, which ends the recursion at a cycle.
type shapeBuilder struct {
	*parsed
	known map[protoreflect.FullName]*jsonshape.Shape
}

// Shape covers the named messages, and the top-level messages that no field uses, because a topic can
// have records of several messages.
func (p *parsed) Shape(recordNames []string) *jsonshape.Shape {
	messages := appendMessages(nil, p.file.Messages())
	isUsed := map[protoreflect.FullName]bool{}
	for _, message := range messages {
		for i := range message.Fields().Len() {
			if used := message.Fields().Get(i).Message(); used != nil && used != message {
				isUsed[used.FullName()] = true
			}
		}
	}

	b := shapeBuilder{p, map[protoreflect.FullName]*jsonshape.Shape{}}
	root := &jsonshape.Shape{Kind: jsonshape.Union, RecordNames: recordNames, Branches: []*jsonshape.Shape{
		{Kind: jsonshape.Record, Fields: map[string]*jsonshape.Shape{typeKey: {Kind: jsonshape.Text}}},
	}}
	for _, message := range messages {
		_, isTopLevel := message.Parent().(protoreflect.FileDescriptor)
		if name := message.FullName(); isTopLevel && !isUsed[name] ||
			slices.Contains(recordNames, unescape(string(name))) {
			root.Branches = append(root.Branches, b.ofMessage(message))
		}
	}
	return root
}

func appendMessages(
	all []protoreflect.MessageDescriptor, messages protoreflect.MessageDescriptors,
) []protoreflect.MessageDescriptor {
	for i := range messages.Len() {
		all = appendMessages(append(all, messages.Get(i)), messages.Get(i).Messages())
	}
	return all
}

func (b shapeBuilder) ofMessage(message protoreflect.MessageDescriptor) *jsonshape.Shape {
	if s := b.known[message.FullName()]; s != nil {
		return s
	}

	s := &jsonshape.Shape{}
	b.known[message.FullName()] = s
	switch {
	case hasTextForm(message) && message.Name() == "Timestamp":
		s.Kind = jsonshape.Instant
	case hasTextForm(message) && message.Name() == "Duration":
		s.Kind = jsonshape.Duration
	case hasTextForm(message):
		s.Kind = jsonshape.Text
	case message.ParentFile().Path() == wrappersFile:
		*s = *b.ofValue(message.Fields().Get(0))
	case hasOwnJSONForm(message): // a Struct can hold any value
	case isDecimal(message):
		s.Kind = jsonshape.Number
	case isAny(message):
		// The unknown branch allows every field. The messages give the types of their fields.
		s.Kind, s.Branches = jsonshape.Union, []*jsonshape.Shape{{Kind: jsonshape.Unknown}}
		for file := range b.imports.RangeFiles {
			for _, packed := range appendMessages(nil, file.Messages()) {
				s.Branches = append(s.Branches, b.ofMessage(packed))
			}
		}
	default:
		s.Kind, s.Fields = jsonshape.Record, map[string]*jsonshape.Shape{}
		for i := range message.Fields().Len() {
			field := message.Fields().Get(i)
			s.Fields[string(field.Name())] = b.ofField(field)
		}
	}
	return s
}

func (b shapeBuilder) ofField(field protoreflect.FieldDescriptor) *jsonshape.Shape {
	switch {
	case field.IsMap():
		return &jsonshape.Shape{Kind: jsonshape.Map, Element: b.ofValue(field.MapValue())}
	case field.IsList():
		return &jsonshape.Shape{Kind: jsonshape.Array, Element: b.ofValue(field)}
	}
	return b.ofValue(field)
}

func (b shapeBuilder) ofValue(field protoreflect.FieldDescriptor) *jsonshape.Shape {
	switch field.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return b.ofMessage(field.Message())
	case protoreflect.StringKind, protoreflect.BytesKind:
		return &jsonshape.Shape{Kind: jsonshape.Text}
	case protoreflect.BoolKind:
		return &jsonshape.Shape{Kind: jsonshape.Boolean}
	case protoreflect.EnumKind:
		// The decoder writes the first name of a number, so an alias matches no record.
		return &jsonshape.Shape{Kind: jsonshape.Enum, HasSymbol: func(text string) bool {
			value := findEnumValue(field.Enum(), text)
			return value != nil && field.Enum().Values().ByNumber(value.Number()).Name() == value.Name()
		}}
	}
	return &jsonshape.Shape{Kind: jsonshape.Number}
}
