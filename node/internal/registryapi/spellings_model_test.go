package registryapi

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// This file models how Confluent's clients spell a Protobuf file, and how they count its messages.

type declarationKind int

const (
	plainField declarationKind = iota
	mapField
	oneof
	message
)

type declaration struct {
	kind   declarationKind
	number int // unique in the file
	body   []declaration
}

func (d declaration) name() string { return fmt.Sprint("M", d.number) }

func generateMessage(random *rand.Rand, last *int, depth int) declaration {
	*last++
	m := declaration{kind: message, number: *last}
	for range random.IntN(8 - 3*depth) {
		kind := declarationKind(random.IntN(5))
		if kind < message || depth == 2 {
			*last += 2 // a oneof has two fields
			m.body = append(m.body, declaration{kind: kind % message, number: *last - 1})
		} else {
			m.body = append(m.body, generateMessage(random, last, depth+1))
		}
	}
	return m
}

// layout is a way to print the declarations of a message.
type layout int

const (
	asWritten   layout = iota
	fieldsFirst        // Go: then the nested messages
	withEntries        // Java: fields, oneofs, and then the nested messages with the map entries
)

func printMessage(m declaration, l layout) string {
	var sections [3]string
	for _, d := range m.body {
		text, section := fmt.Sprintf("optional int32 f%d = %[1]d;", d.number), 0
		switch {
		case d.kind == message:
			text, section = printMessage(d, l), 2
		case d.kind == oneof:
			text = fmt.Sprintf("oneof o%d { string f%[1]d = %[1]d; bool f%d = %[2]d; }", d.number, d.number+1)
			section = int(l) - 1
		case d.kind == mapField && l == withEntries:
			text = fmt.Sprintf("repeated F%dEntry f%[1]d = %[1]d;", d.number)
			sections[2] += fmt.Sprintf(
				"message F%dEntry { option map_entry = true; string key = 1; int64 value = 2; }", d.number)
		case d.kind == mapField:
			text = fmt.Sprintf("map<string, int64> f%d = %[1]d;", d.number)
		}

		if l == asWritten {
			section = 0
		}
		sections[section] += text + "\n"
	}

	// The first field tells a decoded record's type.
	return fmt.Sprintf("message %s { bool is_%[1]s = 1000; %s}", m.name(), strings.Join(sections[:], ""))
}

func printFile(messages []declaration, l layout) string {
	text := `syntax = "proto3"; package p;`
	for _, m := range messages {
		text += printMessage(m, l)
	}
	return text
}

// counting is a way to index the nested messages.
type counting int

const (
	inPlace      counting = iota // map entries count where they are declared
	entriesFirst                 // as for the layout fieldsFirst
	noEntries
)

// indexesOf returns the indexes of every message, by name.
func indexesOf(body []declaration, c counting, parent []int, into map[string][]int) map[string][]int {
	index := 0
	for _, d := range body {
		if d.kind == mapField && c == entriesFirst {
			index++
		}
	}

	for _, d := range body {
		if d.kind == message {
			into[d.name()] = append(slices.Clone(parent), index)
			indexesOf(d.body, c, into[d.name()], into)
		}
		if d.kind == message || d.kind == mapField && c == inPlace {
			index++
		}
	}
	return into
}

func compile(t *testing.T, text string) *descriptorpb.FileDescriptorProto {
	t.Helper()
	sources := protocompile.SourceAccessorFromMap(map[string]string{"a.proto": text})
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}
	files, err := compiler.Compile(t.Context(), "a.proto")
	testkit.Must(t, err)
	return protodesc.ToFileDescriptorProto(files[0])
}

func toBase64(t *testing.T, file *descriptorpb.FileDescriptorProto) string {
	data, err := proto.Marshal(file)
	testkit.Must(t, err)
	return base64.StdEncoding.EncodeToString(data)
}

func fromBase64(t *testing.T, text string) *descriptorpb.FileDescriptorProto {
	data, err := base64.StdEncoding.DecodeString(text)
	testkit.Must(t, err)
	file := &descriptorpb.FileDescriptorProto{}
	testkit.Must(t, proto.Unmarshal(data, file))
	return file
}

// namesByIndexes is a reader's view of a schema.
type namesByIndexes map[string]string

func (n namesByIndexes) addDescriptors(all []*descriptorpb.DescriptorProto, skipsEntries bool, parent []int) {
	index := 0
	for _, m := range all {
		if !skipsEntries || !m.GetOptions().GetMapEntry() {
			indexes := append(slices.Clone(parent), index)
			n[fmt.Sprint(indexes)] = m.GetName()
			n.addDescriptors(m.GetNestedType(), skipsEntries, indexes)
			index++
		}
	}
}

func readDescriptor(file *descriptorpb.FileDescriptorProto, skipsEntries bool) namesByIndexes {
	names := namesByIndexes{}
	names.addDescriptors(file.GetMessageType(), skipsEntries, nil)
	return names
}

func addDeclared[T ast.Node](n namesByIndexes, declarations []T, parent []int) {
	index := 0
	for _, d := range declarations {
		if m, ok := ast.Node(d).(*ast.MessageNode); ok {
			indexes := append(slices.Clone(parent), index)
			n[fmt.Sprint(indexes)] = m.Name.Val
			addDeclared(n, m.Decls, indexes)
			index++
		}
	}
}

// readAsJava counts the keyword message.
func readAsJava(t *testing.T, text string) namesByIndexes {
	file, err := parser.Parse("a.proto", strings.NewReader(text), reporter.NewHandler(nil))
	testkit.Must(t, err)
	names := namesByIndexes{}
	addDeclared(names, file.Decls, nil)
	return names
}
