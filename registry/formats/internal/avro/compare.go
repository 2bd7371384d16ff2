package avro

import (
	"slices"
	"strconv"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

type comparison struct{ *bounded.Comparison }

func (p *parsed) CheckReads(writer schema.Parsed, options schema.CompareOptions) []schema.Incompatibility {
	c := comparison{bounded.NewComparison(options)}
	c.compare(p.root.name.short, p.root, writer.(*parsed).root)
	return c.Result()
}

func (c comparison) compare(label string, reader, writer *node) {
	c.Visit(label, reader, writer, func() {
		if !c.Spend(len(writer.branches) + len(reader.branches) + len(reader.fields) + len(writer.symbols)) {
			return
		}

		switch {
		case writer.kind == "union":
			for _, branch := range writer.branches {
				if reader.kind != "union" && !kindsMatch(reader, branch) {
					c.Report("", branchMissing, branch.String(), branch.String())
					continue
				}

				c.compare("", reader, branch)
			}
		case reader.kind == "union":
			c.compareUnion(reader, writer)
		case !kindsMatch(reader, writer):
			c.Report("", typeChanged, reader.String(), writer.String())
		case !namesMatch(reader, writer):
			c.Report("", nameChanged, reader.name.relativeTo(""), writer.name.relativeTo(""))
		case reader.size != writer.size:
			c.Report("", sizeChanged, strconv.FormatInt(reader.size, 10), strconv.FormatInt(writer.size, 10))
		case reader.element != nil:
			c.compare("[]", reader.element, writer.element)
		case reader.kind == "enum" && !reader.hasDefaultSymbol:
			for _, symbol := range writer.symbols {
				if !reader.hasSymbol(symbol) {
					c.Report("", symbolMissing, symbol, symbol)
				}
			}
		default:
			for _, f := range reader.fields {
				c.compareField(f, writer)
			}
		}
	})
}

// kindsMatch reports whether the writer's kind equals the reader's, or can be promoted to it.
func kindsMatch(reader, writer *node) bool {
	switch writer.kind {
	case "int", "long", "float":
		widening := []string{"int", "long", "float", "double"}
		return slices.Index(widening, reader.kind) >= slices.Index(widening, writer.kind)
	case "string", "bytes":
		return reader.kind == "string" || reader.kind == "bytes"
	}

	return reader.kind == writer.kind
}

// namesMatch ignores the namespace of a name, but not the namespace of an alias.
func namesMatch(reader, writer *node) bool {
	return reader.name.short == writer.name.short || reader.aliases[writer.name]
}

func (c comparison) compareUnion(reader, writer *node) {
	var closest *node
	for _, branch := range reader.branches {
		if !kindsMatch(branch, writer) || !namesMatch(branch, writer) {
			continue
		}
		if c.Try(func() { c.compare("", branch, writer) }) {
			return
		}

		closest = branch
	}

	if closest == nil {
		c.Report("", branchMissing, writer.String(), writer.String())
		return
	}

	c.compare("", closest, writer)
}

func (c comparison) compareField(f *field, writer *node) {
	written := writer.fieldsByName[f.name]
	for _, alias := range f.aliases {
		if !c.SpendOn(alias) {
			return
		}

		other := writer.fieldsByName[alias]
		if other == nil || other == written {
			continue
		}
		if written != nil {
			c.Report(f.name, aliasAmbiguous, alias, alias)
			return
		}

		written = other
	}

	if written != nil {
		c.compare(f.name, f.node, written.node)
	} else if !f.hasDefault {
		c.Report(f.name, defaultMissing, "", "")
	}
}
