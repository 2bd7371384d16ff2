package jsonschema

import (
	"slices"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

// object holds the keywords that decide which subschemas apply to a property.
type object struct {
	declared, patterns members
	rest               *node
}

func objectOf(n *node) object {
	return object{
		keyword[members](n, "properties"), keyword[members](n, "patternProperties"),
		n.subschema("additionalProperties"),
	}
}

func (c comparison) compareProperties(reader, writer *node) {
	read, written := objectOf(reader), objectOf(writer)
	for _, name := range keyword[[]string](reader, "required") {
		if !c.SpendOn(name) {
			return
		}

		if !reader.hasDefaultFor(name) && !contains(keyword[[]string](writer, "required"), name) {
			c.Report(name, requiredByReader, "", "")
		}
	}

	for _, name := range written.declared.names {
		if !c.SpendOn(name) {
			return
		}

		c.compareWritten(name, read, written)
	}

	for _, name := range read.declared.names {
		if !c.SpendOn(name) {
			return
		}
		if written.declared.nodes[name] == nil {
			c.compareUndeclared(name, read.declared.nodes[name], written)
		}
	}

	c.comparePatterns(read, written)
	if read.rest == nothing && written.rest != nothing {
		c.Report("", constraintChanged, "additionalProperties: false", "additional properties allowed")
	} else {
		c.compare("additionalProperties", read.rest, written.rest)
	}
}

func (n *node) hasDefaultFor(name string) bool {
	property := keyword[members](n, "properties").nodes[name]
	return property != nil && property.hasDefault
}

// matching returns the patterns that match a name, and those that may.
func (c comparison) matching(o object, name string) (certain, possible []string) {
	for _, pattern := range o.patterns.names {
		if !c.Spend(1) {
			break
		}

		switch c.match(pattern, name) {
		case doesMatch:
			certain = append(certain, pattern)
		case mayMatch:
			possible = append(possible, pattern)
		}
	}

	return certain, possible
}

func (o object) patternNodes(patterns []string) (nodes []*node) {
	for _, pattern := range patterns {
		nodes = append(nodes, o.patterns.nodes[pattern])
	}

	return nodes
}

// require reports one violation of the rule, instead of details that would describe a change
// between two unrelated subschemas.
func (c comparison) require(label string, reader, writer *node, rule bounded.Rule, value string) {
	if !c.reads(reader, writer) {
		c.Report(label, rule, value, value)
	}
}

// compareWritten checks a property that the writer declares.
func (c comparison) compareWritten(name string, read, written object) {
	property := written.declared.nodes[name]
	writtenPatterns, _ := c.matching(written, name)
	value := c.conjunction(append(written.patternNodes(writtenPatterns), property))

	certain, possible := c.matching(read, name)
	for _, pattern := range slices.Concat(certain, possible) {
		// comparePatterns covers a pattern that both have.
		if written.patterns.nodes[pattern] == nil {
			c.require(name, read.patterns.nodes[pattern], value, patternRejectsProperty, pattern)
		}
	}

	switch declared := read.declared.nodes[name]; {
	case declared != nil:
		if value == property || c.IsLenient || !c.reads(declared, value) {
			c.compare(name, declared, property)
		}
	case len(certain) > 0:
	case read.rest == nothing:
		c.require(name, nothing, value, missingInClosedObject, "")
	default:
		c.require(name, read.rest, value, restRejectsProperty, "")
	}
}

// compareUndeclared checks a property that only the reader declares.
func (c comparison) compareUndeclared(name string, property *node, written object) {
	certain, possible := c.matching(written, name)
	switch {
	case len(certain) > 0:
		if !c.IsLenient {
			c.require(name, property, c.conjunction(written.patternNodes(certain)), matchesPattern, certain[0])
		}

		return
	case !written.rest.acceptsAnything():
		c.require(name, property, written.rest, propertyRejectsRest, "")
	case !c.IsLenient:
		c.require(name, property, written.rest, missingInOpenObject, "")
	}

	for _, pattern := range possible {
		if !c.IsLenient {
			c.require(name, property, written.patterns.nodes[pattern], mayMatchPattern, pattern)
		}
	}
}

// comparePatterns checks the names that the writer does not declare.
func (c comparison) comparePatterns(read, written object) {
	for _, pattern := range read.patterns.names {
		label := "patternProperties[" + pattern + "]"
		property := read.patterns.nodes[pattern]
		if counterpart := written.patterns.nodes[pattern]; counterpart != nil {
			c.compare(label, property, counterpart)
			continue
		}

		isRead := c.IsLenient && written.rest.acceptsAnything() || c.reads(property, written.rest)
		for _, other := range written.patterns.names {
			isRead = isRead && c.Spend(1) &&
				(!c.mayOverlap(pattern, other) || c.reads(property, written.patterns.nodes[other]))
			if !isRead {
				break
			}
		}
		if !isRead {
			c.Report(label, patternOnlyInReader, "", "")
		}
	}

	for _, pattern := range written.patterns.names {
		if c.SpendOn(pattern) && read.patterns.nodes[pattern] == nil {
			c.require("patternProperties["+pattern+"]", read.rest, written.patterns.nodes[pattern],
				patternOnlyInWriter, "")
		}
	}
}
