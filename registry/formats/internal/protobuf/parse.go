package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// rootFileName replaces the name of the schema's own file.
const rootFileName = "default"

type parsed struct {
	source     string
	normal     string
	serialized string
	file       protoreflect.FileDescriptor
	imports    *protoregistry.Files
	numbering  schema.Numbering
	// otherOrder is the order of messages for the writers that disagree with file, or nil.
	otherOrder []nameTree

	printOnce, printWithMapsOnce func() (string, error)
}

func (p *parsed) NormalForm() string          { return p.normal }
func (p *parsed) Serialized() (string, error) { return p.serialized, nil }

// compiler links a schema and its imports. Unlike protocompile.Compiler, it runs on the caller's
// goroutine and checks limits between the stages.
type compiler struct {
	texts   map[string]string
	linked  map[string]linker.File // nil while a file's imports are being loaded
	symbols linker.Symbols
	files   *protoregistry.Files
	budget  budget
	// prepareRoot receives the messages of the schema's own file before it is linked.
	prepareRoot func(messageList)
}

// Parse parses a Protobuf schema whose size the caller has checked.
func Parse(source schema.Source) (schema.Parsed, error) {
	p := &parsed{source: source.Text, imports: &protoregistry.Files{}}
	if _, isDescriptor := decodeBase64(source.Text); isDescriptor {
		p.numbering.Spelling = schema.Descriptor
	}

	c := compiler{texts: map[string]string{}, linked: map[string]linker.File{}, files: p.imports}
	c.prepareRoot = func(messages messageList) { p.numberMessages(messages, source.CountsMapEntries) }
	for _, imported := range source.Imports {
		c.texts[imported.Name] = imported.Text
	}
	c.texts[rootFileName] = source.Text

	_, err := c.load(rootFileName)
	if err == nil {
		p.file, err = c.files.FindFileByPath(rootFileName)
	}
	if err == nil {
		p.serialized, p.normal, err = c.encodeForms(p.file)
	}
	if err != nil {
		return nil, errors.New(unescape(err.Error()))
	}

	if p.numbering.Spelling == schema.Descriptor {
		p.serialized = strings.Join(strings.Fields(p.source), "")
	}

	spellsEntries := p.numbering.Declared == p.numbering.Compiled
	p.printOnce = sync.OnceValues(func() (string, error) { return p.print(spellsEntries) })
	p.printWithMapsOnce = sync.OnceValues(func() (string, error) { return p.print(false) })
	return p, nil
}

func (c *compiler) load(path string) (linker.File, error) {
	file, ok := c.linked[path]
	if ok && file == nil {
		return nil, errors.New("the imports form a cycle")
	}
	if ok {
		return file, nil
	}

	c.linked[path] = nil
	file, descriptor, err := c.compile(path)
	if err != nil {
		return nil, err
	}

	c.linked[path] = file
	return file, c.files.RegisterFile(descriptor)
}

// compile returns a file in the forms that the linker and the Protobuf runtime need.
func (c *compiler) compile(path string) (linker.File, protoreflect.FileDescriptor, error) {
	standard, err := protocompile.WithStandardImports(protocompile.CompositeResolver{}).FindFileByPath(path)
	if err == nil {
		file, err := linker.NewFileRecursive(standard.Desc)
		return file, standard.Desc, err
	}

	text, ok := c.texts[path]
	if !ok {
		text = builtinSource(path)
	}
	if text == "" {
		return nil, nil, errors.New("the file is not built in; add a reference with that name")
	}

	unlinked, err := c.read(path, text)
	if err != nil {
		return nil, nil, err
	}

	if path == rootFileName {
		c.prepareRoot(unlinked.FileDescriptorProto().GetMessageType())
	}

	file, err := c.link(unlinked)
	if err != nil {
		return nil, nil, err
	}

	// The linker omits basic checks for a descriptor, and its lookups take linear time.
	descriptor, err := protodesc.NewFile(file.FileDescriptorProto(), c.files)
	return file, descriptor, err
}

func (c *compiler) link(unlinked parser.Result) (linker.Result, error) {
	before := c.budget.declarations
	err := c.budget.prepare(unlinked.FileDescriptorProto().ProtoReflect(), "")
	if err == nil {
		err = relax(unlinked.FileDescriptorProto())
	}
	if err != nil {
		return nil, err
	}
	declarations := c.budget.declarations - before

	var imports linker.Files
	for _, path := range unlinked.FileDescriptorProto().GetDependency() {
		imported, err := c.load(path)
		if err != nil {
			return nil, fmt.Errorf("import %.200q: %w", path, err)
		}

		imports = append(imports, imported)
	}

	err = c.budget.checkLinking(unlinked.FileDescriptorProto(), declarations, imports)
	if err != nil {
		return nil, err
	}

	file, err := linker.Link(unlinked, imports, &c.symbols, newLenientHandler("unknown extension"))
	if ignoreAccepted(err) != nil {
		return nil, err
	}

	undeclared := takeUndeclaredOptions(file)
	_, err = options.InterpretOptions(file, reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}

	// The wire format has no JSON names, and a table may have the columns user_id and userId.
	err = file.ValidateOptions(newLenientHandler("default JSON name of field"), &c.symbols)
	undeclared.putBack()
	file.RemoveAST()
	return file, ignoreAccepted(err)
}

// decodeBase64 recognizes a descriptor. Any declaration in source text has a brace or a semicolon.
func decodeBase64(text string) ([]byte, bool) {
	data, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(text), "="))
	return data, err == nil
}

func (c *compiler) read(path, text string) (parser.Result, error) {
	data, isDescriptor := decodeBase64(text)
	if isDescriptor {
		return c.readDescriptor(path, data)
	}

	text, err := simplifyText(text)
	if err != nil {
		return nil, err
	}

	err = c.budget.scanText(text)
	if err != nil {
		return nil, err
	}

	tree, err := parser.Parse(path, strings.NewReader(escapeText(text)), reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}

	// Java spells a map as a nested message with an explicit map_entry option.
	result, err := parser.ResultFromAST(tree, true, newLenientHandler("should not be set explicitly; use map type"))
	return result, ignoreAccepted(err)
}

func (c *compiler) readDescriptor(path string, data []byte) (parser.Result, error) {
	file := &descriptorpb.FileDescriptorProto{}
	err := c.budget.scanDescriptor(data, file.ProtoReflect().Descriptor(), 0)
	if err == nil {
		err = proto.UnmarshalOptions{Resolver: &protoregistry.Types{}}.Unmarshal(data, file)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid base64 FileDescriptorProto: %w", err)
	}
	if file.GetEdition() > descriptorpb.Edition_EDITION_2023 {
		return nil, fmt.Errorf("%s is not supported; use edition 2023, proto3 or proto2", file.GetEdition())
	}

	file.Name = &path
	file.SourceCodeInfo = nil
	return parser.ResultWithoutAST(file), nil
}

// defaultJSONName returns the json_name that protoc gives to a field.
func defaultJSONName(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}

	return strings.Join(words, "")
}
