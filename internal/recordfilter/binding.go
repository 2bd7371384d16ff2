package recordfilter

import (
	"slices"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
)

const (
	bindingsMax = 64
	// bindingVariable passes the *binding of the current record to the comparisons.
	bindingVariable = "$binding"
)

// recordShapes has nil for a part without an Avro or Protobuf schema.
type recordShapes struct{ key, value *jsonshape.Shape }

func (s recordShapes) of(part string) *jsonshape.Shape {
	switch part {
	case keyField:
		return s.key
	case valueField:
		return s.value
	}
	return nil
}

// binding holds the types of each comparison's operands in the records that have one schema.
type binding struct{ operands []operandTypes }

type operandTypes struct {
	isTime    bool // the schema declares a time or duration
	isRaw     bool // a header, or a key without a schema
	isRefuted bool // the schema excludes the constant
}

func (f *Filter) bindingOf(shapes recordShapes) *binding {
	f.mu.Lock()
	defer f.mu.Unlock()

	if b := f.bindings[shapes]; b != nil {
		return b
	}
	if len(f.bindings) == bindingsMax {
		clear(f.bindings)
	}

	for _, part := range []string{keyField, valueField} {
		if root := shapes.of(part); root != nil {
			names := slices.Concat(f.recordNames[part], root.RecordNames)
			slices.Sort(names)
			f.recordNames[part] = slices.Compact(names)
		}
	}

	f.bindings[shapes] = f.bind(shapes)
	return f.bindings[shapes]
}

// bind also checks the field names and constants against the schemas, including those that no record reaches.
func (f *Filter) bind(shapes recordShapes) *binding {
	r := newResolver(shapes)
	for _, field := range f.fields {
		if shapes.of(field.check.part) != nil {
			field.checkSchema(r)
		}
	}

	b := &binding{make([]operandTypes, len(f.comparisons))}
	for i, c := range f.comparisons {
		both := slices.Concat(r.shapesOf(c.operand), r.shapesOf(c.other))
		b.operands[i] = operandTypes{
			isTime: hasKind(both, jsonshape.Instant, jsonshape.TimeOfDay, jsonshape.Duration),
			isRaw:  slices.Contains(both, rawText),
		}
		if shapes.of(c.operand.part) != nil {
			b.operands[i].isRefuted = c.checkSchema(r.shapesOf(c.operand))
		}
	}
	return b
}

// checkSchema reports whether none of the operand's shapes allows the constant.
func (c *comparison) checkSchema(shapes []*jsonshape.Shape) (isRefuted bool) {
	if len(shapes) == 0 {
		return false // the check of the field reports this
	}

	var reason string
	var hasFit, isUndecided bool
	for _, s := range shapes {
		mismatch, isDecided := c.mismatchWith(s)
		hasFit = hasFit || isDecided && mismatch == ""
		isUndecided = isUndecided || !isDecided
		reason = max(reason, mismatch) // the order of the shapes varies
	}

	switch {
	// The value of an Avro union is an object if the filter names a branch, so only the records show a fit.
	case isUndecided || hasFit && hasKind(shapes, jsonshape.Record):
		c.check.isUndecided.Store(true)
	case hasFit:
		c.check.noteFit()
	default:
		c.check.refute("%s", reason)
		return true
	}
	return false
}
