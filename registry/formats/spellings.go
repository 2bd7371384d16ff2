package formats

import "github.com/multiraftd/multiraftd/registry/schema"

func (g guarded) Numbering() schema.Numbering { return schema.NumberingOf(g.Parsed) }

func (g guarded) TextWithMaps() (_ string, err error) {
	defer finishCall("print the schema", &err)

	if numbered, ok := g.Parsed.(schema.Numbered); ok {
		return numbered.TextWithMaps()
	}
	return g.Parsed.Text()
}

func (g guarded) Resolved() (_ string, err error) {
	defer finishCall("resolve the references", &err)

	if resolvable, ok := g.Parsed.(schema.Resolvable); ok {
		return resolvable.Resolved()
	}
	return g.Parsed.Text()
}

func (g guarded) Faults() []string {
	if faulty, ok := g.Parsed.(schema.Faulty); ok {
		return faulty.Faults()
	}
	return nil
}

func (g guarded) Doubt(payload []byte) string {
	if numbered, ok := g.Parsed.(schema.Numbered); ok {
		return numbered.Doubt(payload)
	}
	return ""
}
