package avro

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// parser builds the type graph. It also rewrites the JSON document to its normal form.
type parser struct {
	named      map[name]*node
	defined    map[name]bool // by the current document
	defaults   []fieldDefault
	strictness *bounded.Strictness // of the current document
	// needsRepair is set if a new schema has an invalid default, which repair may be able to correct.
	needsRepair bool
}

// Parse parses an Avro schema whose size the caller has checked. If only Java's parser accepts the
// text, the result's Text is a repaired schema that all clients can parse.
func Parse(source schema.Source) (schema.Parsed, error) {
	// A valid schema is never repaired, because that could change its normal form.
	result, needsRepair, err := parseStrictly(source)
	if err == nil && !needsRepair {
		return result, nil
	}

	source, err = repair(source)
	if err != nil {
		return nil, err
	}
	if len(source.Text) > schema.TextBytesMax {
		return nil, fmt.Errorf("with each type defined at its first use, the schema exceeds the limit of %d bytes",
			schema.TextBytesMax)
	}

	result, _, err = parseStrictly(source)
	if err != nil {
		return nil, err
	}

	result.Source = strings.TrimSpace(result.Source)
	return result, nil
}

func parseStrictly(source schema.Source) (_ *parsed, needsRepair bool, _ error) {
	p, root, normal, err := parseAll(source.Text, source.Imports, source.IsStored)
	if err != nil {
		return nil, false, err
	}

	forms, err := bounded.NewForms(source.Text, normal)
	forms.Tolerated = p.strictness.Faults
	return &parsed{Forms: forms, root: root, imports: source.Imports}, p.needsRepair, err
}

func parseAll(text string, imports []schema.Import, isStored bool) (p *parser, root *node, normal any, err error) {
	p = &parser{named: map[name]*node{}, strictness: &bounded.Strictness{IsStored: true}}
	for _, imported := range imports {
		_, _, err = p.parseDocument(imported.Text)
		if err != nil {
			return nil, nil, nil, fmt.Errorf("reference %q: %w", imported.Name, err)
		}
	}

	p.strictness = &bounded.Strictness{IsStored: isStored}
	root, normal, err = p.parseDocument(text)
	if err != nil {
		return nil, nil, nil, err
	}

	return p, root, normal, p.dropInvalidDefaults()
}

func (p *parser) parseDocument(text string) (*node, any, error) {
	document, err := bounded.ParseJSONWith(text, convertNumber)
	if err != nil {
		return nil, nil, err
	}

	p.defined = map[name]bool{}
	return p.parseType(document, "")
}

// parseType returns a type and its normal form.
func (p *parser) parseType(value any, namespace string) (*node, any, error) {
	switch value := value.(type) {
	case string:
		return p.resolve(value, namespace)
	case []any:
		return p.parseUnion(value, namespace)
	case map[string]any:
		return p.parseObject(value, namespace)
	}

	return nil, nil, errors.New("the type is missing, or is not a string, an object or an array")
}

func (p *parser) resolve(text, namespace string) (*node, any, error) {
	if isPrimitive(text) {
		return &node{kind: text}, text, nil
	}

	for _, scope := range []string{namespace, ""} {
		if n := p.named[qualify(text, scope)]; n != nil {
			return n, n.name.relativeTo(namespace), nil
		}
	}

	return nil, nil, fmt.Errorf("unknown type %.200q; define it, or add a reference", text)
}

func (p *parser) parseUnion(values []any, namespace string) (*node, any, error) {
	union := &node{kind: "union"}
	seen := map[string]bool{}
	for i, value := range values {
		branch, normal, err := p.parseType(value, namespace)
		if err != nil {
			return nil, nil, err
		}
		if branch.kind == "union" {
			return nil, nil, errors.New("a union cannot directly contain a union")
		}
		if seen[branch.String()] {
			return nil, nil, fmt.Errorf("the union contains %s twice", branch)
		}

		seen[branch.String()] = true
		values[i] = normal
		union.branches = append(union.branches, branch)
	}

	union.indexBranches()
	return union, values, nil
}

func (p *parser) parseObject(object map[string]any, namespace string) (_ *node, _ any, err error) {
	kind, ok := object["type"].(string)
	if !ok {
		return nil, nil, errors.New(`the attribute "type" of a schema object must be a string`)
	}

	n := &node{kind: kind}
	n.logicalType, n.precision, n.scale = parseLogicalType(object)

	switch {
	case kind == "array":
		n.element, object["items"], err = p.parseType(object["items"], namespace)
	case kind == "map":
		n.element, object["values"], err = p.parseType(object["values"], namespace)
	case kind == "record" || kind == "error" || kind == "enum" || kind == "fixed":
		err = p.parseNamed(n, object, namespace)
	case !isPrimitive(kind):
		n, object["type"], err = p.resolve(kind, namespace)
	}
	if err != nil {
		return nil, nil, err
	}

	if len(object) == 1 {
		return n, object["type"], nil
	}

	return n, object, nil
}

// parseLogicalType ignores a decimal type whose scale or precision is not an integer.
func parseLogicalType(object map[string]any) (logicalType string, precision, scale int64) {
	logicalType, _ = object["logicalType"].(string)
	if logicalType != "decimal" {
		return logicalType, 0, 0
	}

	scale, hasScale := expectInteger(object["scale"], 32)
	precision, hasPrecision := expectInteger(object["precision"], 32)
	if !hasScale && object["scale"] != nil || !hasPrecision && object["precision"] != nil {
		return "", 0, 0
	}

	return logicalType, precision, scale
}

func (p *parser) parseNamed(n *node, object map[string]any, namespace string) error {
	err := p.define(n, object, namespace)
	if err != nil {
		return fmt.Errorf("%s: %w", n.kind, err)
	}

	switch n.kind {
	case "enum":
		err = p.parseEnum(n, object)
	case "fixed":
		size, ok := expectInteger(object["size"], 32)
		if !ok || size < 0 {
			err = errors.New(`"size" must be a non-negative integer, without a point or an exponent`)
		}
		n.size = size
	default:
		err = p.parseRecord(n, object)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", n, err)
	}

	return nil
}

// define registers the name and aliases of a type. A document may repeat a type of an import,
// because some clients send a referenced type inline as well.
func (p *parser) define(n *node, object map[string]any, enclosing string) error {
	text, _ := object["name"].(string)
	namespace, ok := object["namespace"].(string)
	if !ok {
		namespace = enclosing
	}

	n.name = qualify(text, namespace)
	err := p.checkFullName(n.name)
	if err != nil {
		return err
	}
	if p.defined[n.name] || isPrimitive(n.name.short) && n.name.namespace == "" {
		return fmt.Errorf("the name %q is already defined", text)
	}

	p.defined[n.name] = true
	p.named[n.name] = n
	object["name"] = n.name.relativeTo(enclosing)
	delete(object, "namespace")

	aliases, err := toStrings(object, "aliases")
	if err != nil {
		return err
	}

	n.aliases = map[name]bool{}
	for i, text := range aliases {
		alias := qualify(text, n.name.namespace)
		n.aliases[alias] = true
		if alias.namespace == n.name.namespace {
			aliases[i] = alias.short
		}
	}

	normalizeAliases(object, aliases)
	return nil
}

func normalizeAliases(object map[string]any, aliases []string) []string {
	slices.Sort(aliases)
	aliases = slices.Compact(aliases)

	delete(object, "aliases")
	if len(aliases) > 0 {
		object["aliases"] = aliases
	}

	return aliases
}

func (p *parser) parseEnum(n *node, object map[string]any) (err error) {
	if object["symbols"] == nil {
		return errors.New(`"symbols" is missing`)
	}

	n.symbols, err = toStrings(object, "symbols")
	if err != nil {
		return err
	}

	n.symbolIndexes = map[string]int{}
	for i, symbol := range n.symbols {
		err = p.checkName(symbol)
		if err != nil {
			return err
		}
		if n.hasSymbol(symbol) {
			return fmt.Errorf("the symbol %q appears twice", symbol)
		}

		n.symbolIndexes[symbol] = i
	}

	symbol, _ := object["default"].(string)
	n.hasDefaultSymbol = n.hasSymbol(symbol)
	if object["default"] != nil && !n.hasDefaultSymbol {
		return p.strictness.Report(fmt.Errorf("the default must be one of the symbols of %s", n))
	}

	return nil
}

func (p *parser) parseRecord(n *node, object map[string]any) error {
	values, ok := object["fields"].([]any)
	if !ok {
		return errors.New(`"fields" must be an array`)
	}

	n.kind = "record"
	n.fieldsByName = map[string]*field{}
	for _, value := range values {
		attributes, _ := value.(map[string]any)
		f := &field{}
		f.name, _ = attributes["name"].(string)

		err := p.parseField(n, f, attributes)
		if err != nil {
			return fmt.Errorf("field %.200q: %w", f.name, err)
		}

		n.fields = append(n.fields, f)
		n.fieldsByName[f.name] = f
	}

	return nil
}

func (p *parser) parseField(record *node, f *field, object map[string]any) error {
	err := p.checkName(f.name)
	if err != nil {
		return err
	}
	if record.fieldsByName[f.name] != nil {
		return errors.New("the name appears twice")
	}
	if !slices.Contains([]any{nil, "ascending", "descending", "ignore"}, object["order"]) {
		err = p.strictness.Report(errors.New(`"order" must be ascending, descending or ignore`))
		if err != nil {
			return err
		}
	}

	aliases, err := toStrings(object, "aliases")
	if err != nil {
		return err
	}
	f.aliases = normalizeAliases(object, aliases)

	value, hasDefault := object["default"]
	f.hasDefault, f.defaultValue = hasDefault, value
	if hasDefault {
		p.defaults = append(p.defaults, fieldDefault{record, f, value, p.strictness})
	}

	f.node, object["type"], err = p.parseType(object["type"], record.name.namespace)
	return err
}
