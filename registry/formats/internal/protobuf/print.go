package protobuf

import (
	"slices"

	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// These field numbers of descriptor.proto make up the path of a source location.
const (
	fileMessagesNumber   = 4
	messageFieldsNumber  = 2
	nestedMessagesNumber = 3
)

// Text prints a descriptor only once, because every consumer of a topic requests it.
func (p *parsed) Text() (string, error) {
	if p.numbering.Spelling != schema.Descriptor {
		return p.source, nil
	}
	return p.printOnce()
}

func (p *parsed) TextWithMaps() (string, error) {
	if p.numbering.Spelling == schema.MapText {
		return p.source, nil
	}
	return p.printWithMapsOnce()
}

// print returns source text. With spellsEntries, it declares the map entries that Java must count.
func (p *parsed) print(spellsEntries bool) (string, error) {
	descriptor := protodesc.ToFileDescriptorProto(p.file)
	if spellsEntries {
		forEachMessage(descriptor.GetMessageType(), spellOutEntries)
	}

	file, err := protodesc.NewFile(descriptor, p.imports)
	if err != nil {
		return "", err
	}

	var lines layout
	for i := range file.Messages().Len() {
		lines.addMessage(file.Messages().Get(i), nil, fileMessagesNumber)
	}

	descriptor.SourceCodeInfo = &descriptorpb.SourceCodeInfo{Location: lines}
	file, err = protodesc.NewFile(descriptor, p.imports)
	if err != nil {
		return "", err
	}

	printer := protoprint.Printer{Compact: true, ForceFullyQualifiedNames: true}
	text, err := printer.PrintProtoToString(file)
	return unescape(text), err
}

// spellOutEntries hides the entries that precede a nested message from the printer, which then treats
// them as ordinary messages.
func spellOutEntries(m *descriptorpb.DescriptorProto) {
	precedesMessage := false
	for _, nested := range slices.Backward(m.GetNestedType()) {
		precedesMessage = precedesMessage || !isEntry(nested)
		if precedesMessage && isEntry(nested) {
			nested.Options.MapEntry = nil
			nested.Options.UninterpretedOption = append(nested.Options.UninterpretedOption,
				&descriptorpb.UninterpretedOption{
					Name: []*descriptorpb.UninterpretedOption_NamePart{
						{NamePart: new("map_entry"), IsExtension: new(false)},
					},
					IdentifierValue: new("true"),
				})
		}
	}
}

// layout assigns line numbers, which the printer sorts by. A map or group field implicitly declares
// a nested message, so printing all fields first would change the indexes that records contain.
type layout []*descriptorpb.SourceCodeInfo_Location

func (l *layout) add(parent []int32, number int32, index int) []int32 {
	path := append(slices.Clone(parent), number, int32(index))
	*l = append(*l, &descriptorpb.SourceCodeInfo_Location{Path: path, Span: []int32{int32(len(*l) + 1), 0, 1}})
	return path
}

func (l *layout) addMessage(message protoreflect.MessageDescriptor, parent []int32, number int32) {
	path := l.add(parent, number, message.Index())
	fields, nested := message.Fields(), message.Messages()

	isImplicit := map[protoreflect.MessageDescriptor]bool{}
	for i := range fields.Len() {
		if declaresMessage(fields.Get(i)) {
			isImplicit[fields.Get(i).Message()] = true
		}
	}

	next := 0
	for i := range fields.Len() {
		for isPending := declaresMessage(fields.Get(i)); isPending && next < nested.Len(); next++ {
			l.addMessage(nested.Get(next), path, nestedMessagesNumber)
			isPending = !isImplicit[nested.Get(next)]
		}

		l.add(path, messageFieldsNumber, i)
	}

	for ; next < nested.Len(); next++ {
		l.addMessage(nested.Get(next), path, nestedMessagesNumber)
	}
}

func declaresMessage(field protoreflect.FieldDescriptor) bool {
	return field.IsMap() || field.Kind() == protoreflect.GroupKind && field.Syntax() == protoreflect.Proto2
}
