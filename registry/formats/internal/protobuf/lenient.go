package protobuf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const metaFile = "confluent/meta.proto"

// These escapes turn names that only Java accepts into valid ones.
const (
	dashEscape      = "__ESCAPED_DASH__"
	digitEscape     = "ESCAPED_DIGIT__"
	duplicateEscape = "__ESCAPED_DUPLICATE_"
)

var (
	// tokenPattern matches strings and numbers too, so that their contents are not taken for names.
	tokenPattern = regexp.MustCompile(`"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[0-9][\w.+-]*|[A-Za-z_][\w.-]*`)
	digitPattern = regexp.MustCompile(`\.([0-9])`)
	// escapePattern matches the escapes other than dashEscape.
	escapePattern = regexp.MustCompile(digitEscape + "|" + duplicateEscape + "[0-9]+")
)

// escapeText escapes qualified names such as my-db.2024_orders, which come from database names.
func escapeText(text string) string {
	return tokenPattern.ReplaceAllStringFunc(text, func(token string) string {
		if strings.IndexByte(`"'0123456789`, token[0]) >= 0 {
			return token
		}
		return escapeName(token)
	})
}

func escapeName(name string) string {
	if !strings.ContainsAny(name, ".-") {
		return name
	}
	return digitPattern.ReplaceAllString(strings.ReplaceAll(name, "-", dashEscape), "."+digitEscape+"$1")
}

// unescape restores the names in a text.
func unescape(text string) string {
	if !strings.Contains(text, "ESCAPED_") {
		return text
	}
	return escapePattern.ReplaceAllString(strings.ReplaceAll(text, dashEscape, "-"), "")
}

// forEachElement visits a descriptor and all its parts.
func forEachElement(element protoreflect.Message, visit func(protoreflect.Message)) {
	visit(element)
	for field, value := range element.Range {
		switch {
		case field.Message() == nil || field.IsMap():
		case field.IsList():
			for i := range value.List().Len() {
				forEachElement(value.List().Get(i).Message(), visit)
			}
		default:
			forEachElement(value.Message(), visit)
		}
	}
}

// relax prepares an unlinked file for the linker.
func relax(file *descriptorpb.FileDescriptorProto) (err error) {
	escapeDuplicates(file.GetEnumType())
	usesMeta := false
	forEachElement(file.ProtoReflect(), func(element protoreflect.Message) {
		switch e := element.Interface().(type) {
		case *descriptorpb.UninterpretedOption_NamePart:
			usesMeta = usesMeta || e.GetIsExtension() &&
				strings.HasPrefix(strings.TrimPrefix(e.GetNamePart(), "."), "confluent.")
		case *descriptorpb.DescriptorProto:
			escapeDuplicates(e.GetEnumType())
		}

		// Java does not check the parts of a package, but does check all other names.
		e, ok := element.Interface().(interface{ GetName() string })
		if ok && strings.Contains(e.GetName(), dashEscape) {
			err = fmt.Errorf("the name %.200q has a dash, which only a package may have", e.GetName())
		}
	})

	// Kafka Connect does not import the file of its options.
	if usesMeta && file.GetPackage() != "confluent" && !slices.Contains(file.GetDependency(), metaFile) {
		file.Dependency = append(file.Dependency, metaFile)
	}
	return err
}

// escapeDuplicates renames the values that an earlier enum of the scope also has. For protoc, enum
// values are siblings of their enum.
func escapeDuplicates(enums []*descriptorpb.EnumDescriptorProto) {
	owners := map[string]int{}
	for i, enum := range enums {
		for _, value := range enum.GetValue() {
			owner, exists := owners[value.GetName()]
			if !exists {
				owners[value.GetName()] = i
			} else if owner != i {
				value.Name = new(fmt.Sprint(value.GetName(), duplicateEscape, i))
			}
		}
	}
}

// findEnumValue also finds a value that escapeDuplicates has renamed.
func findEnumValue(enum protoreflect.EnumDescriptor, name string) protoreflect.EnumValueDescriptor {
	if value := enum.Values().ByName(protoreflect.Name(name)); value != nil {
		return value
	}
	return enum.Values().ByName(protoreflect.Name(fmt.Sprint(name, duplicateEscape, enum.Index())))
}

// newLenientHandler returns a handler that ignores the errors with one of the texts. An operation that
// has had only such errors returns reporter.ErrInvalidSource.
func newLenientHandler(texts ...string) *reporter.Handler {
	return reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(err.Unwrap().Error(), text) }) {
			return nil
		}
		return err
	}, nil))
}

func ignoreAccepted(err error) error {
	if errors.Is(err, reporter.ErrInvalidSource) {
		return nil
	}
	return err
}

// undeclaredOptions holds the options that no visible file declares, by their options message.
type undeclaredOptions map[protoreflect.ProtoMessage][]*descriptorpb.UninterpretedOption

// takeUndeclaredOptions removes those options from a linked file.
func takeUndeclaredOptions(file linker.Result) undeclaredOptions {
	taken, resolver := undeclaredOptions{}, linker.ResolverFromFile(file)
	forEachElement(file.FileDescriptorProto().ProtoReflect(), func(element protoreflect.Message) {
		options, ok := element.Interface().(interface {
			GetUninterpretedOption() []*descriptorpb.UninterpretedOption
		})
		if !ok {
			return
		}

		var kept []*descriptorpb.UninterpretedOption
		for _, o := range options.GetUninterpretedOption() {
			if isDeclared(o.GetName()[0], element.Descriptor(), resolver) {
				kept = append(kept, o)
			} else {
				taken[element.Interface()] = append(taken[element.Interface()], o)
			}
		}
		setUninterpreted(element, kept)
	})
	return taken
}

func isDeclared(
	name *descriptorpb.UninterpretedOption_NamePart, in protoreflect.MessageDescriptor, resolver linker.Resolver,
) bool {
	text := name.GetNamePart()
	if !name.GetIsExtension() {
		return text == "default" || text == "json_name" || in.Fields().ByName(protoreflect.Name(text)) != nil
	}

	// The linker has qualified the names that it knows.
	full, isQualified := strings.CutPrefix(text, ".")
	_, err := resolver.FindExtensionByName(protoreflect.FullName(full))
	return isQualified && err == nil
}

func setUninterpreted(options protoreflect.Message, all []*descriptorpb.UninterpretedOption) {
	field := options.Descriptor().Fields().ByName("uninterpreted_option")
	options.Clear(field)
	for _, o := range all {
		options.Mutable(field).List().Append(protoreflect.ValueOfMessage(o.ProtoReflect()))
	}
}

func (u undeclaredOptions) putBack() {
	for options, all := range u { // map order does not matter
		setUninterpreted(options.ProtoReflect(), all)
	}
}
