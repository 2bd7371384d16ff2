package recordfilter

import (
	"cmp"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
)

// These shapes describe data without a schema. Equality compares a rawText by its bytes.
var unknownShape, rawText = &jsonshape.Shape{}, &jsonshape.Shape{}

// place is the part of a record from which the results of an expression come, such as .value.items[].price.
type place struct {
	isRecord bool   // the result may be the whole record
	part     string // keyField or valueField for a place within one of them
	parents  []*place
	// step returns the shapes of the place for one shape of a parent. It is nil for a fixed shape, and for
	// the record.
	step  func(parent *jsonshape.Shape) []*jsonshape.Shape
	fixed *jsonshape.Shape
}

// unknownPlace returns the place of a computed value.
func unknownPlace() *place { return &place{fixed: unknownShape} }

// textPlace returns the place of a constant, such as the default in `.value.status // "NEW"`.
func textPlace(text string) *place {
	return &place{fixed: &jsonshape.Shape{Kind: jsonshape.Enum, HasSymbol: func(s string) bool { return s == text }}}
}

func eitherPlace(a, b *place) *place {
	return &place{
		isRecord: a.isRecord || b.isRecord, part: cmp.Or(a.part, b.part), parents: []*place{a, b},
		step: func(s *jsonshape.Shape) []*jsonshape.Shape { return []*jsonshape.Shape{s} },
	}
}

func (p *place) child(step func(*jsonshape.Shape) []*jsonshape.Shape) *place {
	return &place{part: p.part, parents: []*place{p}, step: func(s *jsonshape.Shape) []*jsonshape.Shape {
		if s.Kind == jsonshape.Unknown {
			return []*jsonshape.Shape{unknownShape}
		}
		return step(s)
	}}
}

func (p *place) field(name string) *place {
	field := p.child(func(s *jsonshape.Shape) []*jsonshape.Shape {
		if s.Kind == jsonshape.Map {
			return []*jsonshape.Shape{s.Element}
		}
		return []*jsonshape.Shape{s.Fields[name]}
	})
	if p.isRecord && (name == keyField || name == valueField) {
		field.part = name
	}
	return field
}

func (p *place) elements() *place {
	return p.child(func(s *jsonshape.Shape) []*jsonshape.Shape {
		return append(slices.Collect(maps.Values(s.Fields)), s.Element)
	})
}

func (p *place) slice() *place {
	return p.child(func(s *jsonshape.Shape) []*jsonshape.Shape {
		if s.Kind != jsonshape.Array {
			s = unknownShape
		}
		return []*jsonshape.Shape{s}
	})
}

// resolver finds the shapes of places in the records that have one schema.
type resolver struct {
	record   *jsonshape.Shape
	resolved map[*place][]*jsonshape.Shape
}

func newResolver(shapes recordShapes) *resolver {
	fields := map[string]*jsonshape.Shape{
		keyField:     cmp.Or(shapes.key, rawText),
		valueField:   cmp.Or(shapes.value, unknownShape),
		headersField: {Kind: jsonshape.Map, Element: rawText},
	}
	for _, name := range numberFields {
		fields[name] = unknownShape
	}
	return &resolver{&jsonshape.Shape{Kind: jsonshape.Record, Fields: fields}, map[*place][]*jsonshape.Shape{}}
}

// shapesOf replaces each union with its branches. The result is empty if the schema lacks the place.
func (r *resolver) shapesOf(p *place) []*jsonshape.Shape {
	if p.step == nil {
		return []*jsonshape.Shape{cmp.Or(p.fixed, r.record)}
	}
	if shapes, ok := r.resolved[p]; ok {
		return shapes
	}

	var pending, shapes []*jsonshape.Shape
	for _, parent := range p.parents {
		for _, s := range r.shapesOf(parent) {
			pending = append(pending, p.step(s)...)
		}
	}

	for seen := map[*jsonshape.Shape]bool{nil: true}; len(pending) > 0; pending = pending[1:] {
		s := pending[0]
		if seen[s] {
			continue
		}

		seen[s] = true
		pending = append(pending, s.Branches...)
		if s.Kind != jsonshape.Union {
			shapes = append(shapes, s)
		}
	}

	r.resolved[p] = shapes
	return shapes
}

func hasKind(shapes []*jsonshape.Shape, kinds ...jsonshape.Kind) bool {
	return slices.ContainsFunc(shapes, func(s *jsonshape.Shape) bool { return slices.Contains(kinds, s.Kind) })
}
