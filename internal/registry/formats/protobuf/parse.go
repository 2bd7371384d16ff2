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
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

// rootFileName replaces the name of the schema's own file.
const rootFileName = "default"

type parsed struct {
	source       string
	isDescriptor bool
	normal       string
	file         protoreflect.FileDescriptor
	imports      *protoregistry.Files
	printOnce    func() (string, error)
}

func (p *parsed) NormalForm() string { return p.normal }

func (p *parsed) Serialized() (string, error) {
	if p.isDescriptor {
		return strings.Join(strings.Fields(p.source), ""), nil
	}

	return p.normal, nil
}

// compiler links a schema and its imports. Unlike protocompile.Compiler, it runs on the caller's
// goroutine and checks limits between the stages.
type compiler struct {
	texts   map[string]string
	linked  map[string]linker.File // nil while a file's imports are being loaded
	symbols linker.Symbols
	files   *protoregistry.Files
	budget  budget
}

// Parse parses a Protobuf schema whose size the caller has checked.
func Parse(source schema.Source) (schema.Parsed, error) {
	c := compiler{texts: map[string]string{}, linked: map[string]linker.File{}, files: &protoregistry.Files{}}
	for _, imported := range source.Imports {
		c.texts[imported.Name] = imported.Text
	}
	c.texts[rootFileName] = source.Text

	_, err := c.load(rootFileName)
	if err != nil {
		return nil, err
	}

	file, err := c.files.FindFileByPath(rootFileName)
	if err != nil {
		return nil, err
	}

	normal, err := c.normalize(file)
	if err != nil {
		return nil, err
	}

	_, isDescriptor := decodeBase64(source.Text)
	p := &parsed{source: source.Text, isDescriptor: isDescriptor, normal: normal, file: file, imports: c.files}
	p.printOnce = sync.OnceValues(p.print)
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

	handler := reporter.NewHandler(nil)
	file, err := linker.Link(unlinked, imports, &c.symbols, handler)
	if err != nil {
		return nil, err
	}

	_, err = options.InterpretOptions(file, handler)
	if err != nil {
		return nil, err
	}

	err = file.ValidateOptions(handler, &c.symbols)
	file.RemoveAST()
	return file, err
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

	tree, err := parser.Parse(path, strings.NewReader(text), reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}

	// Older Confluent servers stored maps as nested messages with an explicit map_entry option.
	allowMapEntry := func(err reporter.ErrorWithPos) error {
		if strings.HasSuffix(err.Unwrap().Error(), "should not be set explicitly; use map type instead") {
			return nil
		}

		return err
	}

	// ErrInvalidSource means that the reporter has accepted every error.
	result, err := parser.ResultFromAST(tree, true, reporter.NewHandler(reporter.NewReporter(allowMapEntry, nil)))
	if errors.Is(err, reporter.ErrInvalidSource) {
		return result, nil
	}

	return result, err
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

// normalize decodes the custom options and encodes them again, because clients order their fields
// and map entries differently.
func (c *compiler) normalize(file protoreflect.FileDescriptor) (string, error) {
	descriptor := protodesc.ToFileDescriptorProto(file)
	data, err := proto.Marshal(descriptor)
	if err != nil {
		return "", err
	}

	decoding := proto.UnmarshalOptions{Resolver: dynamicpb.NewTypes(c.files), RecursionLimit: descriptorDepthMax + 1}
	err = decoding.Unmarshal(data, descriptor)
	if err != nil {
		return "", fmt.Errorf("an option is invalid or exceeds the limit of %d levels: %w", schema.NestingMax, err)
	}

	dropEmptyOptions(descriptor.ProtoReflect())
	data, err = proto.MarshalOptions{Deterministic: true}.Marshal(descriptor)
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
