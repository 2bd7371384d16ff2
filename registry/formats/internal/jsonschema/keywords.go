package jsonschema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// enumBytesMax is needed because a $ref into an enum value makes the parser read that value again.
const enumBytesMax = 8 << 20

// errKeyword marks a malformed keyword, which is ignored in a stored schema.
var errKeyword = errors.New("the value must be")

// typeSet is a set of JSON types. The type "number" consists of integers and fractions.
type typeSet uint8

const (
	nulls typeSet = 1 << iota
	booleans
	objects
	arrays
	texts
	integers
	fractions

	numbers  = integers | fractions
	allTypes = fractions<<1 - 1
)

var typeNames = []string{"null", "boolean", "object", "array", "string", "integer", "number"}

func (t typeSet) String() string {
	if t == allTypes {
		return "any type"
	}
	if t&fractions != 0 {
		t &^= integers
	}

	var names []string
	for i, name := range typeNames {
		if t&(1<<i) != 0 {
			names = append(names, name)
		}
	}

	return cmp.Or(strings.Join(names, " or "), "no value")
}

// typesOfValues returns the types of normalized JSON texts.
func typesOfValues(values []string) (types typeSet) {
	for _, value := range values {
		switch i := strings.IndexByte(`ntf{["`, value[0]); {
		case i >= 0:
			types |= []typeSet{nulls, booleans, booleans, objects, arrays, texts}[i]
		case strings.Contains(value, ".") || strings.Contains(value, "e-"):
			types |= fractions
		default:
			types |= integers
		}
	}

	return types
}

// members holds named subschemas. The names are sorted.
type members struct {
	names []string
	nodes map[string]*node
}

func contains(sorted []string, text string) bool {
	_, ok := slices.BinarySearch(sorted, text)
	return ok
}

func expect(value any, isValid bool, want string) (any, error) {
	if !isValid {
		return nil, fmt.Errorf("%w %s", errKeyword, want)
	}

	return value, nil
}

// parseKeyword checks a keyword's value. It returns nil for a keyword that validates nothing.
func (p *parser) parseKeyword(key string, value any, base *url.URL) (any, error) {
	text, isText := value.(string)
	number, isNumber := value.(json.Number)
	list, isList := value.([]any)
	_, isBool := value.(bool)

	switch key {
	case "$id", "$schema", "$anchor", "$dynamicAnchor", "$comment", "title", "description", "format":
		return expect(nil, isText, "a string")
	case "$ref", "$dynamicRef", "$recursiveRef":
		n := &node{types: allTypes}
		if isText {
			p.references = append(p.references, reference{text: text, base: base, node: n})
		}

		return expect(n, isText, "a string")
	case "pattern":
		if isText {
			return value, p.strictness.Report(checkPattern(text))
		}

		return expect(value, isText, "a string")
	case "uniqueItems":
		return expect(value, isBool, "a boolean")
	case "minimum", "maximum":
		return expect(value, isNumber, "a number")
	case "exclusiveMinimum", "exclusiveMaximum":
		return expect(value, isNumber || isBool, "a number")
	case "multipleOf":
		return expect(value, isNumber && number != "0" && number[0] != '-', "a positive number")
	case "minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties",
		"minContains", "maxContains":
		return expect(value, isNumber && !strings.ContainsAny(string(number), ".-"), "a non-negative integer")
	case "type":
		return parseTypes(value)
	case "required":
		names, ok := sortNames(value)
		return expect(names, ok, "an array of strings")
	case "const":
		return p.parseEnum([]any{value})
	case "enum":
		if !isList {
			return expect(nil, false, "an array")
		}

		return p.parseEnum(list)
	case "items":
		if isList {
			return p.parseList(list, base)
		}

		return p.parseSchema(value, base)
	case "additionalProperties", "additionalItems", "unevaluatedProperties", "unevaluatedItems", "propertyNames",
		"contains", "not", "if", "then", "else":
		return p.parseSchema(value, base)
	case "allOf", "anyOf", "oneOf", "prefixItems":
		if len(list) == 0 {
			return expect(nil, false, "a non-empty array")
		}

		return p.parseList(list, base)
	case "properties", "patternProperties", "dependencies", "dependentSchemas", "dependentRequired":
		return p.parseMembers(key, value, base)
	case "definitions", "$defs":
		_, err := p.parseMembers(key, value, base)
		return nil, err
	}

	return nil, nil
}

// sortNames returns a set of strings. It also sorts the JSON array, for the normal form.
func sortNames(value any) ([]string, bool) {
	list, ok := value.([]any)
	names := make([]string, len(list))
	for i := 0; ok && i < len(list); i++ {
		names[i], ok = list[i].(string)
	}
	if !ok {
		return nil, false
	}

	slices.Sort(names)
	for i, name := range names {
		list[i] = name
	}

	return slices.Compact(names), true
}

func parseTypes(value any) (any, error) {
	names, _ := sortNames(value)
	if name, ok := value.(string); ok {
		names = []string{name}
	}

	var types typeSet
	for _, name := range names {
		i := slices.Index(typeNames, name)
		if i < 0 {
			return expect(nil, false, "one of "+strings.Join(typeNames, ", "))
		}

		types |= 1 << i
	}
	if types&fractions != 0 {
		types |= integers
	}

	return expect(types, types != 0, "a type name or an array of type names")
}

func (p *parser) parseEnum(list []any) ([]string, error) {
	values := make([]string, len(list))
	for i, item := range list {
		text, err := json.Marshal(item)
		if err != nil {
			return nil, err
		}

		values[i] = string(text)
		p.enumBytes += len(text)
	}
	if p.enumBytes > enumBytesMax {
		return nil, fmt.Errorf("the enum values exceed the limit of %d bytes", enumBytesMax)
	}

	slices.Sort(values)
	return slices.Compact(values), nil
}

func (p *parser) parseList(list []any, base *url.URL) (nodes []*node, err error) {
	nodes = make([]*node, len(list))
	for i, item := range list {
		nodes[i], err = p.parseSchema(item, base)
		if err != nil {
			return nil, fmt.Errorf("item %d: %w", i, err)
		}
	}

	return nodes, nil
}

func (p *parser) parseMembers(key string, value any, base *url.URL) (_ any, err error) {
	object, ok := value.(map[string]any)
	if !ok {
		return expect(nil, false, "an object")
	}

	m := members{names: slices.Sorted(maps.Keys(object)), nodes: map[string]*node{}}
	for _, name := range m.names {
		if key == "patternProperties" {
			err = p.strictness.Report(checkPattern(name))
			if err != nil {
				return nil, err
			}
		}

		required, ok := sortNames(object[name])
		if ok && (key == "dependencies" || key == "dependentRequired") {
			m.nodes[name] = newPlainNode(map[string]any{"required": required})
			continue
		}

		m.nodes[name], err = p.parseSchema(object[name], base)
		if err != nil {
			return nil, fmt.Errorf("%.200q: %w", name, err)
		}
	}

	return m, nil
}
