package protobuf

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// encodeForms returns the descriptor for clients, and the normal form. It decodes the custom options
// and encodes them again, because clients order their fields and map entries differently.
func (c *compiler) encodeForms(file protoreflect.FileDescriptor) (serialized, normal string, err error) {
	descriptor := protodesc.ToFileDescriptorProto(file)
	data, err := proto.Marshal(descriptor)
	if err != nil {
		return "", "", err
	}

	decoding := proto.UnmarshalOptions{Resolver: dynamicpb.NewTypes(c.files), RecursionLimit: descriptorDepthMax + 1}
	err = decoding.Unmarshal(data, descriptor)
	if err != nil {
		return "", "", fmt.Errorf("an option is invalid or exceeds the limit of %d levels: %w", schema.NestingMax, err)
	}

	// A client cannot load a descriptor with undeclared options.
	forClients := proto.CloneOf(descriptor)
	forEachElement(forClients.ProtoReflect(), func(element protoreflect.Message) {
		if element.Descriptor().Fields().ByName("uninterpreted_option") != nil {
			setUninterpreted(element, nil)
		}
	})
	serialized, err = encodeDescriptor(forClients)
	if err != nil {
		return "", "", err
	}

	sortFile(descriptor)
	normal, err = encodeDescriptor(descriptor)
	return serialized, normal, err
}

func encodeDescriptor(file *descriptorpb.FileDescriptorProto) (string, error) {
	dropEmptyOptions(file.ProtoReflect())
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(file)
	return base64.StdEncoding.EncodeToString(data), err
}

func dropEmptyOptions(message protoreflect.Message) {
	for field, value := range message.Range {
		if field.Name() == "options" && proto.Size(value.Message().Interface()) == 0 {
			message.Clear(field)
		}
		if field.IsList() && field.Message() != nil {
			for i := range value.List().Len() {
				dropEmptyOptions(value.List().Get(i).Message())
			}
		}
	}
}

func sortByName[T interface{ GetName() string }](all []T) {
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

func sortByStart[T interface{ GetStart() int32 }](all []T) {
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(a.GetStart(), b.GetStart()) })
}

// sortFile sorts the declarations whose order has no effect on records. The result is no longer a valid
// descriptor.
func sortFile(file *descriptorpb.FileDescriptorProto) {
	for _, i := range file.GetPublicDependency() {
		file.Dependency[i] += " public"
	}
	file.PublicDependency, file.WeakDependency = nil, nil // Java drops the word weak
	slices.Sort(file.Dependency)

	sortByName(file.Service)
	sortByName(file.Extension)
	sortEnums(file.EnumType)
	forEachMessage(file.MessageType, sortMessage)
}

func sortMessage(m *descriptorpb.DescriptorProto) {
	// The names of the oneofs that stand for optional fields are generated.
	declared := m.OneofDecl
	m.OneofDecl = nil
	slices.SortFunc(m.Field, func(a, b *descriptorpb.FieldDescriptorProto) int {
		return cmp.Compare(a.GetNumber(), b.GetNumber())
	})
	for _, field := range m.Field {
		if field.GetProto3Optional() {
			field.OneofIndex = nil
		}
		if field.OneofIndex == nil {
			continue
		}

		oneof := declared[field.GetOneofIndex()]
		if !slices.Contains(m.OneofDecl, oneof) {
			m.OneofDecl = append(m.OneofDecl, oneof)
		}
		field.OneofIndex = new(int32(slices.Index(m.OneofDecl, oneof)))
	}

	entryName := func(m *descriptorpb.DescriptorProto) string {
		if isEntry(m) {
			return m.GetName()
		}
		return ""
	}
	slices.SortStableFunc(m.NestedType, func(a, b *descriptorpb.DescriptorProto) int {
		return strings.Compare(entryName(a), entryName(b))
	})

	sortByName(m.Extension)
	sortByStart(m.ExtensionRange)
	sortByStart(m.ReservedRange)
	slices.Sort(m.ReservedName)
	sortEnums(m.EnumType)
}

// sortEnums keeps the order of the values, because the first one is the default.
func sortEnums(enums []*descriptorpb.EnumDescriptorProto) {
	sortByName(enums)
	for _, enum := range enums {
		sortByStart(enum.ReservedRange)
		slices.Sort(enum.ReservedName)
	}
}
