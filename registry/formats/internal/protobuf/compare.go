package protobuf

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

type comparison struct{ *bounded.Comparison }

func (p *parsed) CheckReads(writer schema.Parsed, options schema.CompareOptions) []schema.Incompatibility {
	c := comparison{bounded.NewComparison(options)}
	written := writer.(*parsed).file
	if p.file.Package() != written.Package() {
		c.Report("package", packageChanged, unescape(string(p.file.Package())), unescape(string(written.Package())))
		return c.Result()
	}

	c.compareDeclared("", p.file.Messages(), written.Messages())
	return c.Result()
}

func (c comparison) compareDeclared(prefix string, readers, writers protoreflect.MessageDescriptors) {
	for i := range writers.Len() {
		writer := writers.Get(i)
		reader := readers.ByName(writer.Name())
		label := prefix + string(writer.Name())

		switch {
		case writer.IsMapEntry(): // compared with its field
		case reader == nil:
			c.Report(label, messageMissing, "", "")
		default:
			c.compareMessage(label, reader, writer)
			c.compareDeclared(label+".", reader.Messages(), writer.Messages())
		}
	}
}

func (c comparison) compareMessage(label string, reader, writer protoreflect.MessageDescriptor) {
	c.Visit(label, reader, writer, func() {
		if !c.Spend(reader.Fields().Len() + writer.Fields().Len()) {
			return
		}

		for i := range writer.Fields().Len() {
			written := writer.Fields().Get(i)
			read := reader.Fields().ByNumber(written.Number())
			name, oneof := string(written.Name()), oneofName(written)

			if isRequired(written) && !isRequired(read) {
				c.Report(name, requiredByWriter, "", "")
			}
			if oneof != "" && reader.Oneofs().ByName(oneof) != nil && oneofName(read) != oneof {
				c.Report(name, oneofFieldMissing, string(oneof), string(oneof))
			}
			if read != nil {
				c.compareField(read, written)
			}
		}

		for i := range reader.Fields().Len() {
			read := reader.Fields().Get(i)
			if isRequired(read) && !isRequired(writer.Fields().ByNumber(read.Number())) {
				c.Report(string(read.Name()), requiredByReader, "", "")
			}
		}

		for i := range reader.Oneofs().Len() {
			c.compareOneof(reader.Oneofs().Get(i), writer)
		}
	})
}

// compareOneof reports fields that the writer can set together, but of which the reader keeps one.
func (c comparison) compareOneof(oneof protoreflect.OneofDescriptor, writer protoreflect.MessageDescriptor) {
	if oneof.IsSynthetic() {
		return
	}

	writerHasOneof := writer.Oneofs().ByName(oneof.Name()) != nil
	var first protoreflect.FieldDescriptor
	for i := range oneof.Fields().Len() {
		written := writer.Fields().ByNumber(oneof.Fields().Get(i).Number())
		isMoved := false
		switch {
		case written == nil:
		case writerHasOneof:
			isMoved = oneofName(written) != oneof.Name()
		case first == nil:
			first = written
		default:
			isMoved = oneofName(written) == "" || oneofName(written) != oneofName(first)
		}

		if isMoved {
			c.Report(string(written.Name()), movedIntoOneof, string(oneof.Name()), string(oneof.Name()))
		}
	}
}

func (c comparison) compareField(reader, writer protoreflect.FieldDescriptor) {
	name := string(writer.Name())
	if c.ReaderIsNew {
		name = string(reader.Name())
	}

	switch {
	case reader.IsMap() && writer.IsMap():
		c.compareMessage(name, reader.Message(), writer.Message())
	case wireKind(reader) != wireKind(writer), reader.Message() != nil && typeName(reader) != typeName(writer):
		c.Report(name, typeChanged, typeName(reader), typeName(writer))
	case reader.Message() != nil:
		c.compareMessage(name, reader.Message(), writer.Message())
	case reader.IsList() != writer.IsList() && wireKind(reader) != protoreflect.BytesKind:
		c.Report(name, labelChanged, reader.Cardinality().String(), writer.Cardinality().String())
	}
}

// wireKind maps all kinds that can read each other's values to one of them.
func wireKind(field protoreflect.FieldDescriptor) protoreflect.Kind {
	switch field.Kind() {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind,
		protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	default:
		return field.Kind()
	}
}

func typeName(field protoreflect.FieldDescriptor) string {
	if field.Message() == nil {
		return field.Kind().String()
	}

	return field.Kind().String() + " " + unescape(string(field.Message().FullName()))
}

func isRequired(field protoreflect.FieldDescriptor) bool {
	return field != nil && field.Cardinality() == protoreflect.Required
}

// oneofName ignores the synthetic oneof of a proto3 optional field.
func oneofName(field protoreflect.FieldDescriptor) protoreflect.Name {
	if field == nil || field.ContainingOneof() == nil || field.ContainingOneof().IsSynthetic() {
		return ""
	}

	return field.ContainingOneof().Name()
}
