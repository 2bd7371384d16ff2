package recordfilter

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/itchyny/gojq"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
)

// anyFields can be read in a Protobuf Any of any type.
var anyFields = []string{"@type", "type_url", "value", jsonshape.UnknownTypeKey}

// fieldAccess is one use of a field name within a key or value.
type fieldAccess struct {
	name          string
	parent, place *place
	check         *check
}

func (a *fieldAccess) checkSchema(r *resolver) {
	parents := r.shapesOf(a.parent)
	declared := map[string]bool{}
	for _, s := range parents {
		for name := range s.Fields {
			declared[name] = true
		}
	}

	switch {
	case len(parents) == 0: // the check of the parent reports this
	case declared[a.name] || hasKind(parents, jsonshape.Unknown, jsonshape.Map):
		a.check.noteFit()
	case len(declared) == 0:
		a.check.refute("the schema has no fields there")
	default:
		delete(declared, "@type")
		a.check.refute("the schema has only the fields %.*s", errorRunesMax,
			strings.Join(slices.Sorted(maps.Keys(declared)), ", "))
	}
}

// visit runs before the field is read. It returns its input, or an error if the field's value is unknown.
func (a *fieldAccess) visit(input any, _ []any) any {
	object, ok := input.(map[string]any)
	if !ok {
		return input
	}

	if url, ok := object[jsonshape.UnknownTypeKey]; ok && !slices.Contains(anyFields, a.name) {
		return fmt.Errorf(`cannot read the field %.40q of an Any that the schema cannot decode; test its "@type" `+
			"first, which is %v", a.name, url)
	}
	if _, ok := object[a.name]; ok {
		a.check.noteFit()
	}
	return input
}

// addField returns the access to a field, and registers its check if the field is in a key or value.
func (s *subset) addField(parent *place, name string, isOptional bool) *fieldAccess {
	a := &fieldAccess{name, parent, parent.field(name), &check{
		text: fmt.Sprintf("field %.40q", name), part: parent.part, isOptional: isOptional,
	}}
	if parent.part != "" {
		s.fields, s.checks = append(s.fields, a), append(s.checks, a.check)
	}
	return a
}

// visitBefore returns "(_visit | read)".
func (s *subset) visitBefore(a *fieldAccess, read *gojq.Term) *gojq.Term {
	name := fmt.Sprint("_visit", len(s.functions))
	s.functions = append(s.functions, gojq.WithFunction(name, 0, 0, a.visit))
	return pipe(callTerm(name), read)
}

func callTerm(name string, arguments ...*gojq.Query) *gojq.Term {
	return &gojq.Term{Type: gojq.TermTypeFunc, Func: &gojq.Func{Name: name, Args: arguments}}
}

func pipe(left, right *gojq.Term) *gojq.Term {
	query := &gojq.Query{Left: &gojq.Query{Term: left}, Op: gojq.OpPipe, Right: &gojq.Query{Term: right}}
	return &gojq.Term{Type: gojq.TermTypeQuery, Query: query}
}
