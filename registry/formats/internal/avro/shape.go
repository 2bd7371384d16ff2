package avro

import "github.com/multiraftd/multiraftd/internal/jsonshape"

func (p *parsed) Shape([]string) *jsonshape.Shape { return shapes{}.of(p.root) }

// shapes holds the types that have been converted, which ends the recursion at a cycle.
type shapes map[*node]*jsonshape.Shape

func (known shapes) of(n *node) *jsonshape.Shape {
	if s := known[n]; s != nil {
		return s
	}

	s := &jsonshape.Shape{}
	known[n] = s
	switch t := n.timeType(); {
	case t != nil && t.isTimeOfDay():
		s.Kind = jsonshape.TimeOfDay
	case t != nil:
		s.Kind = jsonshape.Instant
	case n.kind == "enum":
		s.Kind, s.HasSymbol = jsonshape.Enum, n.hasSymbol
	case n.kind == "array":
		s.Kind, s.Element = jsonshape.Array, known.of(n.element)
	case n.kind == "map":
		s.Kind, s.Element = jsonshape.Map, known.of(n.element)
	case n.kind == "record":
		s.Kind, s.Fields = jsonshape.Record, map[string]*jsonshape.Shape{}
		for _, f := range n.fields {
			s.Fields[f.name] = known.of(f.node)
		}
	case n.kind == "union" || n.kind == "null":
		s.Kind, s.Branches = jsonshape.Union, known.branchesOf(n)
	case n.kind == "boolean":
		s.Kind = jsonshape.Boolean
	case n.forms()&numberForm != 0:
		s.Kind = jsonshape.Number
	default:
		s.Kind = jsonshape.Text
	}
	return s
}

// branchesOf includes the object that holds a value if the filter names its branch.
func (known shapes) branchesOf(union *node) (branches []*jsonshape.Shape) {
	tags := map[string]*jsonshape.Shape{}
	for _, branch := range union.branches {
		branches = append(branches, known.of(branch))
		if union.needsTag(branch) {
			tags[branch.tag()] = known.of(branch)
		}
	}

	if len(tags) > 0 {
		branches = append(branches, &jsonshape.Shape{Kind: jsonshape.Record, Fields: tags})
	}
	return branches
}
