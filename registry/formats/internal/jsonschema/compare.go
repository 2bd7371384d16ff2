package jsonschema

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// comparison checks that the reader accepts the values that the writer accepts. The check is
// structural, so it rejects some rewrites that are equivalent.
type comparison struct {
	*bounded.Comparison
	patterns     map[string]namePattern
	conjunctions map[string]*node
}

func (p *parsed) CheckReads(writer schema.Parsed, options schema.CompareOptions) []schema.Incompatibility {
	c := comparison{bounded.NewComparison(options), map[string]namePattern{}, map[string]*node{}}
	c.compare("", p.root, writer.(*parsed).root)
	return c.Result()
}

func (c comparison) reads(reader, writer *node) bool {
	return c.Try(func() { c.compare("", reader, writer) })
}

func (c comparison) compare(label string, reader, writer *node) {
	if !c.Spend(1) || reader.acceptsAnything() || writer.types == 0 {
		return
	}

	c.Visit(label, reader, writer, func() {
		switch {
		case c.equal(reader, writer):
		case len(writer.all) == 1:
			c.compare("", reader, writer.all[0])
		case len(reader.all) == 1:
			c.compare("", reader.all[0], writer)
		case writer.branches != nil:
			c.compareWriterBranches(reader, writer)
		case reader.unevaluated != "":
			// Only a whole schema counts, because its other parts decide what is unevaluated.
			isSame := func(part *node) bool { return part.unevaluated != "" && c.equal(reader, part) }
			if !slices.ContainsFunc(c.flatten(writer), isSame) {
				c.Report("", unevaluatedChanged, reader.unevaluated, reader.unevaluated)
			}
		case reader.all != nil:
			for _, part := range reader.all {
				c.compare("", part, writer)
			}
		case writer.all != nil:
			c.compareWriterParts(reader, writer)
		case reader.branches != nil:
			c.compareReaderBranches(reader, writer)
		default:
			c.comparePlain(reader, writer)
		}
	})
}

// flatten returns n and all schemas that apply with it through allOf and $ref.
func (c comparison) flatten(n *node) []*node {
	parts := []*node{n}
	seen := map[*node]bool{n: true}
	for i := 0; i < len(parts) && c.Spend(1+len(parts[i].all)); i++ {
		for _, part := range parts[i].all {
			if !seen[part] {
				seen[part] = true
				parts = append(parts, part)
			}
		}
	}

	return parts
}

func (c comparison) possibleTypes(n *node) typeSet {
	types := allTypes
	for _, part := range c.flatten(n) {
		types &= part.types
	}

	return types
}

func (c comparison) compareWriterBranches(reader, writer *node) {
	if reader.isOneOf && !writer.isOneOf && len(writer.branches) > 1 {
		var seen typeSet
		for _, branch := range reader.branches {
			types := c.possibleTypes(branch)
			if seen&types != 0 {
				c.Report("", constraintChanged, "oneOf", "anyOf")
				return
			}

			seen |= types
		}
	}

	for i, branch := range writer.branches {
		// Most branches keep their position, which saves a search.
		if i < len(reader.branches) && c.reads(reader.branches[i], branch) {
			continue
		}

		// A choice within a conjunction is not the counterpart of the reader's choice.
		if reader.branches == nil || len(c.leaves(branch)) == 1 {
			c.compare("", reader, branch)
		} else if !c.reads(reader, branch) {
			c.reportBranch(reader, branch, c.possibleTypes(branch))
		}
	}
}

// reportBranch explains why no branch reads the writer. It gives details if only one could.
func (c comparison) reportBranch(reader, writer *node, types typeSet) {
	candidates := slices.DeleteFunc(slices.Clone(reader.branches), func(branch *node) bool {
		return c.possibleTypes(branch)&types == 0
	})
	if len(candidates) == 1 {
		c.compare("", candidates[0], writer)
	} else {
		c.Report("", branchMissing, types.String(), types.String())
	}
}

// compareReaderBranches looks for a branch that reads each of the writer's types.
func (c comparison) compareReaderBranches(reader, writer *node) {
	for _, types := range []typeSet{nulls, booleans, objects, arrays, texts, numbers} {
		types &= writer.types
		if types == 0 {
			continue
		}

		narrowed := writer
		if types != writer.types {
			narrowed = &node{types: types, keywords: writer.keywords}
		}
		if slices.ContainsFunc(reader.branches, func(branch *node) bool {
			return c.reads(branch, writer) || c.reads(branch, narrowed)
		}) {
			continue
		}

		c.reportBranch(reader, narrowed, types)
	}
}

// equalityKey keeps the cached results of equal apart from those of compare.
type equalityKey struct{ node *node }

// equal reports whether two nodes or keyword values are the same, including the targets of $ref.
func (c comparison) equal(a, b any) bool {
	switch a := a.(type) {
	case *node:
		b, ok := b.(*node)
		return ok && a.types == b.types && a.isOneOf == b.isOneOf && len(a.keywords) == len(b.keywords) &&
			c.Try(func() { c.Visit("", equalityKey{a}, b, func() { c.requireEqual(a, b) }) })
	case []*node:
		b, ok := b.([]*node)
		return ok && slices.EqualFunc(a, b, func(x, y *node) bool { return c.equal(x, y) })
	case []string:
		b, ok := b.([]string)
		return ok && slices.EqualFunc(a, b, func(x, y string) bool { return c.SpendOn(x) && x == y })
	case members:
		b, ok := b.(members)
		return ok && c.equal(a.names, b.names) &&
			!slices.ContainsFunc(a.names, func(name string) bool { return !c.equal(a.nodes[name], b.nodes[name]) })
	case string:
		return c.SpendOn(a) && a == b
	case json.Number:
		return c.SpendOn(string(a)) && a == b
	}

	return a == b
}

func (c comparison) requireEqual(a, b *node) {
	isEqual := c.Spend(len(a.keywords)) && c.equal(a.all, b.all) && c.equal(a.branches, b.branches)
	for _, key := range slices.Sorted(maps.Keys(a.keywords)) {
		isEqual = isEqual && c.equal(a.keywords[key], b.keywords[key])
	}

	if !isEqual {
		c.Report("", keywordChanged, "", "")
	}
}
