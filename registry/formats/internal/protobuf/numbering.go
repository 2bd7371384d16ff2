package protobuf

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/registry/schema"
)

type messageList = []*descriptorpb.DescriptorProto

// nameTree holds the names of nested messages in one order.
type nameTree struct {
	name   protoreflect.Name
	nested []nameTree
}

func (p *parsed) Numbering() schema.Numbering { return p.numbering }

// isExplicitEntry recognizes a message with the option map_entry in source text, before linking.
func isExplicitEntry(m *descriptorpb.DescriptorProto) bool {
	return slices.ContainsFunc(m.GetOptions().GetUninterpretedOption(), func(o *descriptorpb.UninterpretedOption) bool {
		return len(o.GetName()) == 1 && o.GetName()[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
	})
}

func isImplicitEntry(m *descriptorpb.DescriptorProto) bool { return m.GetOptions().GetMapEntry() }

func isEntry(m *descriptorpb.DescriptorProto) bool { return isImplicitEntry(m) || isExplicitEntry(m) }

func isNoMessage(*descriptorpb.DescriptorProto) bool { return false }

func forEachMessage(messages messageList, visit func(*descriptorpb.DescriptorProto)) {
	for _, m := range messages {
		visit(m)
		forEachMessage(m.GetNestedType(), visit)
	}
}

// appendIndexes appends the index of every message that is not a map entry.
func appendIndexes(to []byte, messages messageList, isSkipped func(*descriptorpb.DescriptorProto) bool) []byte {
	var index uint64
	for _, m := range messages {
		if !isEntry(m) {
			to = appendIndexes(binary.AppendUvarint(to, index), m.GetNestedType(), isSkipped)
		}
		if !isSkipped(m) {
			index++
		}
	}
	return to
}

func newNameTree(messages messageList, isSkipped func(*descriptorpb.DescriptorProto) bool) (trees []nameTree) {
	for _, m := range messages {
		if !isSkipped(m) {
			trees = append(trees, nameTree{protoreflect.Name(m.GetName()), newNameTree(m.GetNestedType(), isSkipped)})
		}
	}
	return trees
}

// numberMessages sets p.numbering, and puts the messages of the unlinked file into the order of
// Numbering.Serialized.
func (p *parsed) numberMessages(messages messageList, countsMapEntries bool) {
	n := &p.numbering
	n.Compiled = string(appendIndexes(nil, messages, isNoMessage))
	n.WithoutEntries = string(appendIndexes(nil, messages, isEntry))
	n.Declared = string(appendIndexes(nil, messages, isImplicitEntry))
	n.Serialized = n.Compiled

	forEachMessage(messages, func(m *descriptorpb.DescriptorProto) {
		if isExplicitEntry(m) {
			n.Spelling = schema.EntryText
		}
	})

	switch {
	case n.IsUniform():
	case countsMapEntries:
		p.otherOrder = newNameTree(messages, isEntry)
	case n.Spelling == schema.Descriptor:
		n.Declared = n.Compiled // the text is printed with explicit entries
	case n.Declared != n.Compiled:
		p.otherOrder = newNameTree(messages, isNoMessage)
		n.Serialized = n.Declared
		forEachMessage(messages, func(m *descriptorpb.DescriptorProto) { moveLast(m.NestedType, isImplicitEntry) })
		if n.Spelling == schema.EntryText {
			n.Compiled = n.Declared // TextWithMaps prints the new order
		}
	}
}

func moveLast(messages messageList, isMoved func(*descriptorpb.DescriptorProto) bool) {
	isKept := func(m *descriptorpb.DescriptorProto) bool { return !isMoved(m) }
	moved := slices.DeleteFunc(slices.Clone(messages), isKept)
	copy(messages[len(slices.DeleteFunc(messages, isMoved)):], moved)
}

// selectMessage returns the message that a record's indexes name, and the rest of the record. If the
// schema's writers disagree on the indexes, it uses the other order for a record that fits only there.
func (p *parsed) selectMessage(payload []byte) (protoreflect.MessageDescriptor, []byte, error) {
	indexes, data, err := readIndexes(payload)
	if err != nil {
		return nil, nil, err
	}

	message := findByIndexes(p.file.Messages(), indexes)
	other := findInOrder(p.file.Messages(), p.otherOrder, indexes)
	if other != nil && (message == nil || !fits(message, data) && fits(other, data)) {
		message = other
	}
	if message == nil {
		return nil, nil, errIndexes
	}
	return message, data, nil
}

var _ schema.Checkable = (*parsed)(nil)

// RecordNames implements schema.Checkable.
func (p *parsed) RecordNames(payload []byte) (names []string, err error) {
	indexes, _, err := readIndexes(payload)
	if err != nil {
		return nil, err
	}

	for _, message := range [...]protoreflect.MessageDescriptor{
		findByIndexes(p.file.Messages(), indexes), findInOrder(p.file.Messages(), p.otherOrder, indexes),
	} {
		if message != nil {
			names = append(names, unescape(string(message.FullName())))
		}
	}
	if names == nil {
		return nil, errIndexes
	}
	return slices.Compact(names), nil
}

func (p *parsed) Doubt(payload []byte) string {
	indexes, data, err := readIndexes(payload)
	if err != nil || p.otherOrder == nil {
		return ""
	}

	message := findByIndexes(p.file.Messages(), indexes)
	other := findInOrder(p.file.Messages(), p.otherOrder, indexes)
	if message == nil || other == nil || message == other || fits(message, data) != fits(other, data) {
		return ""
	}

	writers := "Go or Python"
	if p.numbering.Serialized == p.numbering.Compiled {
		writers = "Java or JavaScript"
	}
	return unescape(fmt.Sprintf("decoded as %s, but a %s producer may have meant %s",
		message.FullName(), writers, other.FullName()))
}

// findByIndexes returns nil unless the indexes select a message that is not a map entry.
func findByIndexes(scope protoreflect.MessageDescriptors, indexes []int) (message protoreflect.MessageDescriptor) {
	for _, index := range indexes {
		if index >= scope.Len() || scope.Get(index).IsMapEntry() {
			return nil
		}

		message = scope.Get(index)
		scope = message.Messages()
	}
	return message
}

func findInOrder(
	scope protoreflect.MessageDescriptors, order []nameTree, indexes []int,
) (message protoreflect.MessageDescriptor) {
	for _, index := range indexes {
		if index >= len(order) || scope.ByName(order[index].name).IsMapEntry() {
			return nil
		}

		message = scope.ByName(order[index].name)
		scope, order = message.Messages(), order[index].nested
	}
	return message
}

// fits reports whether a message declares all top-level fields of data, with their wire types.
func fits(message protoreflect.MessageDescriptor, data []byte) bool {
	for len(data) > 0 {
		number, value, rest, err := readField(data)
		field := message.Fields().ByNumber(number)
		if err != nil || field == nil || !field.IsList() && value.wireType != wireTypeOf(field) {
			return false
		}
		data = rest
	}
	return true
}
