package jsonschema

import (
	"fmt"
	"slices"
	"strings"
)

// keywordGroups lists the keywords that are compared together, apart from the type, "required" and
// the declared properties. A schema accepts a value if each group does.
var keywordGroups = [][]string{
	{"enum"}, {"minimum", "exclusiveMinimum"}, {"maximum", "exclusiveMaximum"}, {"multipleOf"},
	{"minLength"}, {"maxLength"}, {"pattern"},
	{"minItems"}, {"maxItems"}, {"uniqueItems"}, {"items", "prefixItems"}, {"contains", "minContains", "maxContains"},
	{"minProperties"}, {"maxProperties"}, {"propertyNames"}, {"additionalProperties", "patternProperties"},
	{"dependencies"}, {"dependentRequired"}, {"dependentSchemas"},
	{"not"}, {"if", "then", "else"}, {"$ref"},
}

// leaves returns the plain schemas and choices that apply with n.
func (c comparison) leaves(n *node) []*node {
	return slices.DeleteFunc(c.flatten(n), func(part *node) bool { return part.all != nil })
}

// conjunction returns a schema for the values that all nodes accept. The same leaves give the same
// node, so that the comparison of recursive schemas ends.
func (c comparison) conjunction(nodes []*node) *node {
	if len(nodes) == 1 {
		return nodes[0]
	}

	leaves := c.leaves(&node{types: allTypes, all: nodes})
	var key strings.Builder
	for _, leaf := range leaves {
		fmt.Fprintf(&key, "%p", leaf)
	}

	if c.conjunctions[key.String()] == nil {
		c.conjunctions[key.String()] = &node{types: allTypes, all: leaves}
	}

	return c.conjunctions[key.String()]
}

// compareWriterParts compares a choice or a plain schema with the writer's conjunction.
func (c comparison) compareWriterParts(reader, writer *node) {
	parts := c.leaves(writer)
	if len(parts) == 0 || c.possibleTypes(writer) == 0 {
		return
	}
	if reader.branches != nil {
		c.compareBranchesWithParts(reader, writer, parts)
		return
	}

	// The lenient policy would accept a part that declares none of the reader's properties.
	if c.IsLenient || !c.readsAny(reader, parts) {
		c.compareByKeyword(reader, parts, c.possibleTypes(writer))
	}
}

func (c comparison) readsAny(reader *node, writers []*node) bool {
	return slices.ContainsFunc(writers, func(writer *node) bool { return c.reads(reader, writer) })
}

func (c comparison) compareBranchesWithParts(reader, writer *node, parts []*node) {
	if slices.ContainsFunc(reader.branches, func(branch *node) bool { return c.reads(branch, writer) }) {
		return
	}

	choices := c.selectParts(parts, func(part *node) bool { return part.branches != nil })
	switch {
	case len(choices) == 1 && len(choices[0].branches) == len(reader.branches):
		c.compare("", reader, choices[0])
	case c.readsAny(reader, choices), len(choices) == 0 && c.readsAny(reader, parts):
	default:
		types := c.possibleTypes(writer).String()
		c.Report("", branchMissing, types, types)
	}
}

func (c comparison) selectParts(parts []*node, keep func(*node) bool) (selected []*node) {
	for i := 0; i < len(parts) && c.Spend(1); i++ {
		if keep(parts[i]) {
			selected = append(selected, parts[i])
		}
	}

	return selected
}

// partsComparison compares each keyword of a plain reader with the parts that have that keyword. A
// comparison with any single part would report the keywords of the other parts as changes.
type partsComparison struct {
	comparison
	plain, choices []*node
	types          typeSet // that all parts accept
}

func (c comparison) compareByKeyword(reader *node, parts []*node, types typeSet) {
	p := partsComparison{comparison: c, types: types}
	p.plain = c.selectParts(parts, func(part *node) bool { return part.branches == nil })
	p.choices = c.selectParts(parts, func(part *node) bool { return part.branches != nil })

	if types&^reader.types != 0 && !c.readsAny(&node{types: reader.types}, p.choices) {
		c.Report("", typeChanged, reader.types.String(), types.String())
		return
	}

	p.types &= reader.types
	for _, group := range keywordGroups {
		p.compareGroup(reader, group)
	}

	for _, name := range keyword[[]string](reader, "required") {
		holders := c.selectParts(p.plain, func(part *node) bool {
			return c.SpendOn(name) && contains(keyword[[]string](part, "required"), name)
		})
		if c.SpendOn(name) && len(holders) == 0 && !reader.hasDefaultFor(name) {
			p.compareWith(plainNode("required", []string{name}), nil)
		}
	}

	properties := keyword[members](reader, "properties")
	for i := 0; i < len(properties.names) && p.types&objects != 0 && c.SpendOn(properties.names[i]); i++ {
		p.compareProperty(properties.names[i], properties.nodes[properties.names[i]])
	}
}

func plainNode(key string, value any) *node {
	return &node{types: allTypes, keywords: map[string]any{key: value}}
}

// compareWith passes if the keywords, or one of the writer's choices, satisfy the reader.
func (p partsComparison) compareWith(reader *node, keywords map[string]any) {
	if !p.readsAny(reader, p.choices) {
		p.compare("", reader, &node{types: p.types, keywords: keywords})
	}
}

func (p partsComparison) compareGroup(whole *node, group []string) {
	reader := &node{types: allTypes, keywords: map[string]any{}}
	for _, key := range group {
		if whole.keywords[key] != nil {
			reader.keywords[key] = whole.keywords[key]
		}
	}
	if len(reader.keywords) == 0 {
		return
	}

	// The declared names decide which properties are additional.
	if declared := keyword[members](whole, "properties"); group[0] == "additionalProperties" {
		names := members{names: declared.names, nodes: map[string]*node{}}
		for i := 0; i < len(declared.names) && p.SpendOn(declared.names[i]); i++ {
			names.nodes[declared.names[i]] = anything
		}

		reader.keywords["properties"] = names
	}

	holders := p.selectParts(p.plain, func(part *node) bool {
		return slices.ContainsFunc(group, func(key string) bool { return part.keywords[key] != nil })
	})
	hasTuple := func(part *node) bool { return part.keywords["prefixItems"] != nil }

	switch {
	case !p.Spend(1):
	case len(holders) == 0:
		p.compareWith(reader, nil)
	case len(holders) == 1:
		p.compareWith(reader, holders[0].keywords)
	case group[0] == "items" && !slices.ContainsFunc(holders, hasTuple):
		var items []*node
		for _, part := range holders {
			items = append(items, part.subschema("items"))
		}

		p.compareWith(reader, map[string]any{"items": p.conjunction(items)})
	case !slices.ContainsFunc(holders, func(part *node) bool {
		return p.Try(func() { p.compareWith(reader, part.keywords) })
	}):
		p.Report("", keywordChanged, strings.Join(group, " or "), strings.Join(group, " or "))
	}
}

func (p partsComparison) compareProperty(name string, property *node) {
	var declared []*node
	for i := 0; i < len(p.plain) && p.SpendOn(name); i++ {
		if n := keyword[members](p.plain[i], "properties").nodes[name]; n != nil {
			declared = append(declared, n)
		}
	}

	reader := plainNode("properties", members{[]string{name}, map[string]*node{name: property}})
	isRead := func() bool { return p.readsAny(reader, p.plain) || p.readsAny(reader, p.choices) }

	switch {
	case p.readsAny(property, declared):
	case len(declared) > 0:
		if value := p.conjunction(declared); !p.reads(property, value) && (p.IsLenient || !isRead()) {
			p.compare(name, property, value)
		}
	case !isRead():
		p.Report(name, missingInParts, "", "")
	}
}
