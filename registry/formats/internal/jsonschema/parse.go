package jsonschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// subschemasMax limits the subschemas of one schema, which bounds the memory of its parsed form.
const subschemasMax = 50_000

type parsed struct {
	bounded.Forms
	root    *node
	imports []schema.Import
	title   string

	idleValidators sync.Pool
}

// node is a conjunction (all), a choice (branches) or a plain schema (types and keywords). A $ref
// is a conjunction of one node, so the graph can have cycles.
type node struct {
	all      []*node
	branches []*node
	isOneOf  bool

	types    typeSet
	keywords map[string]any // only the validating ones, as parseKeyword returns them

	hasDefault bool
	// unevaluated names a keyword whose meaning depends on all other parts of the schema.
	unevaluated string
}

// These nodes are the schemas true and false.
var (
	anything = &node{types: allTypes}
	nothing  = &node{}
)

type parser struct {
	nodes      map[uintptr]*node   // by the address of the JSON object
	resources  map[string]resource // by URI, with a fragment for an anchor
	imports    map[string]resource // by the name of the reference
	documents  []any               // keeps the addresses in nodes from being reused
	references []reference
	subschemas []subschema
	enumBytes  int
	strictness bounded.Strictness // of the current document
}

var errEndlessReference = errors.New("a $ref leads back to itself for the same value; move it into a property or item")

// Parse parses a JSON Schema whose size the caller has checked. A new schema must be usable for
// validating records.
func Parse(source schema.Source) (schema.Parsed, error) {
	p, root, err := parseAll(source)
	if err != nil {
		return nil, err
	}

	forms, err := bounded.NewForms(source.Text, p.documents[len(p.documents)-1])
	if err != nil {
		return nil, err
	}

	document, _ := p.documents[len(p.documents)-1].(map[string]any)
	title, _ := document["title"].(string)

	if err := p.resolveAll(); err != nil {
		return nil, err
	}
	if hasEndlessReference(slices.Collect(maps.Values(p.nodes))) && p.strictness.Report(errEndlessReference) != nil {
		return nil, errEndlessReference
	}

	forms.Tolerated = p.strictness.Faults
	result := &parsed{Forms: forms, root: root, imports: source.Imports, title: title}
	if !source.IsStored {
		if err := result.checkUsable(); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// parseAll leaves the references unresolved.
func parseAll(source schema.Source) (p *parser, root *node, err error) {
	p = &parser{
		nodes:      map[uintptr]*node{},
		resources:  map[string]resource{},
		imports:    map[string]resource{},
		strictness: bounded.Strictness{IsStored: true},
	}
	for _, imported := range source.Imports {
		_, err := p.parseDocument(imported.Name, imported.Text)
		if err != nil {
			return nil, nil, fmt.Errorf("reference %q: %w", imported.Name, err)
		}
	}

	p.strictness = bounded.Strictness{IsStored: source.IsStored}
	root, err = p.parseDocument("", source.Text)
	return p, root, err
}

func (p *parser) parseDocument(name, text string) (*node, error) {
	document, err := bounded.ParseJSON(text)
	if err != nil {
		return nil, err
	}

	base, err := documentURI(name)
	if err != nil {
		return nil, err
	}

	object, _ := document.(map[string]any)
	id, err := p.registerIDs(object, base)
	if err != nil {
		return nil, err
	}

	p.documents = append(p.documents, document)
	p.resources[base.String()] = resource{document, id}
	p.imports[name] = resource{document, id}
	return p.parseSchema(document, base)
}

func (p *parser) parseSchema(value any, base *url.URL) (*node, error) {
	object, ok := value.(map[string]any)
	switch {
	case value == true:
		return anything, nil
	case value == false:
		return nothing, nil
	case !ok:
		return nil, errors.New("a schema must be an object or a boolean")
	}

	address := addressOf(object)
	if n := p.nodes[address]; n != nil {
		return n, nil
	}
	if len(p.nodes) >= subschemasMax {
		return nil, fmt.Errorf("the schema and its references exceed the limit of %d subschemas", subschemasMax)
	}

	base, err := p.registerIDs(object, base)
	if err != nil {
		return nil, err
	}

	keywords := map[string]any{}
	found := subschema{object: object}
	for _, key := range slices.Sorted(maps.Keys(object)) {
		value, err := p.parseKeyword(key, object[key], base)
		if errors.Is(err, errKeyword) && p.strictness.Report(fmt.Errorf("%s: %w", key, err)) == nil {
			found.malformed = append(found.malformed, key)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}

		if value != nil {
			keywords[key] = value
		}
		if slices.Contains(referenceKeywords, key) {
			last := &p.references[len(p.references)-1]
			last.owner, last.keyword = object, key
		}
	}

	p.subschemas = append(p.subschemas, found)
	n := newNode(keywords)
	_, n.hasDefault = object["default"]
	p.nodes[address] = n
	return n, nil
}

// take removes and returns a keyword, if its value has type T.
func take[T any](keywords map[string]any, key string) (T, bool) {
	value, ok := keywords[key].(T)
	if ok {
		delete(keywords, key)
	}

	return value, ok
}

// newNode separates the references and combinations of a schema from its other keywords.
func newNode(keywords map[string]any) *node {
	parts, _ := take[[]*node](keywords, "allOf")
	for _, key := range referenceKeywords {
		target, ok := take[*node](keywords, key)
		if ok {
			parts = append(parts, target)
		}
	}
	for _, key := range []string{"anyOf", "oneOf"} {
		branches, ok := take[[]*node](keywords, key)
		if ok {
			parts = append(parts, &node{types: allTypes, branches: branches, isOneOf: key == "oneOf"})
		}
	}

	n := newPlainNode(keywords)
	if len(parts) > 0 && !n.acceptsAnything() {
		parts = slices.Insert(parts, 0, n)
	}
	if len(parts) > 0 {
		n = &node{types: allTypes, all: parts}
	}

	for _, key := range []string{"unevaluatedItems", "unevaluatedProperties"} {
		if keywords[key] != nil && keywords[key] != anything {
			n.unevaluated = key
		}
	}

	return n
}

// newPlainNode converts const to enum, and the keywords of older drafts to those of 2020-12.
func newPlainNode(keywords map[string]any) *node {
	types, ok := take[typeSet](keywords, "type")
	if !ok {
		types = allTypes
	}

	constant, ok := take[[]string](keywords, "const")
	if ok {
		if values, ok := keywords["enum"].([]string); ok && !contains(values, constant[0]) {
			types = 0
		}
		keywords["enum"] = constant
	}
	if values, ok := keywords["enum"].([]string); ok {
		types &= typesOfValues(values)
	}

	rest, hasRest := take[*node](keywords, "additionalItems")
	tuple, isTuple := take[[]*node](keywords, "items")
	if isTuple {
		keywords["prefixItems"] = tuple
	}
	if isTuple && hasRest {
		keywords["items"] = rest
	}

	for _, b := range bounds {
		isExclusive, _ := take[bool](keywords, b.exclusive)
		if isExclusive && keywords[b.inclusive] != nil {
			keywords[b.exclusive], _ = take[json.Number](keywords, b.inclusive)
		}
	}

	return &node{types: types, keywords: keywords}
}

func (n *node) acceptsAnything() bool {
	return n.types == allTypes && len(n.keywords)+len(n.all)+len(n.branches) == 0
}

func (p *parsed) Decode(payload []byte) ([]byte, error) {
	err := bounded.CheckJSONNesting(string(payload))
	if err != nil {
		return nil, err
	}
	if !utf8.Valid(payload) {
		return nil, errors.New("the record is not valid UTF-8")
	}

	var compact bytes.Buffer
	err = json.Compact(&compact, payload)
	if err != nil {
		return nil, fmt.Errorf("the record is not valid JSON: %w", err)
	}

	return compact.Bytes(), nil
}
