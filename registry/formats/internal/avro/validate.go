package avro

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

// defaultStepsMax is needed because matching a default against nested unions backtracks.
const defaultStepsMax = 2_000_000

// checkFullName accepts any namespace, as Java's Avro does up to version 1.11, and Confluent's
// serializers still do. Debezium derives namespaces from topic names.
func (p *parser) checkFullName(n name) error {
	err := bounded.CheckName(n.relativeTo(""))
	if err != nil {
		return err
	}

	return p.checkName(n.short)
}

func (p *parser) checkName(text string) error {
	if text == "" {
		return errEmptyName
	}

	return cmp.Or(p.strictness.Report(checkSpelling(text)), bounded.CheckName(text))
}

var errEmptyName = errors.New("a name is missing or empty")

// checkSpelling accepts letters outside ASCII, as the Java library does.
func checkSpelling(text string) error {
	for i, r := range text {
		if isValid := r == '_' || unicode.IsLetter(r) || i > 0 && unicode.IsDigit(r); !isValid {
			return fmt.Errorf("invalid name %.200q; use letters, underscores and non-leading digits", text)
		}
	}

	return nil
}

func toStrings(object map[string]any, key string) ([]string, error) {
	values, ok := object[key].([]any)
	texts := make([]string, len(values))
	for i := 0; ok && i < len(values); i++ {
		texts[i], ok = values[i].(string)
	}
	if !ok && object[key] != nil {
		return nil, fmt.Errorf("%q must be an array of strings", key)
	}

	return texts, nil
}

type fieldDefault struct {
	record     *node
	field      *field
	value      any
	strictness *bounded.Strictness
}

// dropInvalidDefaults treats a field with an invalid default as a field without a default. Confluent's
// registry accepts such a schema, but no reader can use the default.
func (p *parser) dropInvalidDefaults() error {
	var m defaultMatcher
	for _, d := range p.defaults {
		d.field.hasDefault = m.matches(d.field.node, d.value)
		if m.steps > defaultStepsMax {
			return fmt.Errorf("checking the defaults exceeds the limit of %d steps", defaultStepsMax)
		}

		// Java converts this text to a number even if it checks no defaults.
		_, isText := d.value.(string)
		if kind := d.field.node.kind; isText && !d.field.hasDefault && (kind == "float" || kind == "double") {
			err := fmt.Errorf("%s: field %q: the default is not a valid %s", d.record, d.field.name, kind)
			if d.strictness.Report(err) != nil {
				return err
			}
		}

		p.needsRepair = p.needsRepair || !d.field.hasDefault && !d.strictness.IsStored
	}

	return nil
}

type defaultMatcher struct {
	steps      int
	isReadOnly bool // set after parsing, when several goroutines share the values
}

// matches recurses only as deep as the value, because it never expands an omitted field's default.
func (m *defaultMatcher) matches(n *node, value any) bool {
	text, isText := value.(string)
	object, isObject := value.(map[string]any)
	m.steps += 1 + len(text)/64 + len(object) + len(n.fields) + len(n.branches)
	if m.steps > defaultStepsMax {
		return false
	}

	switch n.kind {
	case "null":
		return value == nil
	case "boolean":
		return value == true || value == false
	case "int", "long":
		if _, isFloat := value.(*wholeFloat); isFloat && m.isReadOnly {
			return false
		}

		_, ok := expectInteger(value, n.bits())
		return ok
	case "float", "double":
		return isNumber(value) || text == "NaN" || text == "Infinity" || text == "-Infinity"
	case "enum":
		return n.hasSymbol(text)
	case "union":
		return slices.ContainsFunc(n.branches, func(branch *node) bool { return m.matches(branch, value) })
	case "array":
		items, ok := value.([]any)
		return ok && m.matchesAll(n.element, items)
	case "map":
		return isObject && m.matchesAll(n.element, slices.Collect(maps.Values(object)))
	case "record":
		return isObject && !slices.ContainsFunc(n.fields, func(f *field) bool {
			member, ok := object[f.name]
			return ok && !m.matches(f.node, member) || !ok && !f.hasDefault
		})
	}

	return isText
}

// matchesAll does not stop at a mismatch, so that the step count is independent of map order.
func (m *defaultMatcher) matchesAll(n *node, values []any) bool {
	ok := true
	for _, value := range values {
		ok = m.matches(n, value) && ok
	}

	return ok
}
