package recordfilter

import (
	"fmt"
	"math"
	"strings"

	"github.com/itchyny/gojq"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
)

var comparisonOperators = []gojq.Operator{gojq.OpEq, gojq.OpNe, gojq.OpLt, gojq.OpLe, gojq.OpGt, gojq.OpGe}

const typeMismatch = "its sides have the types %s and %s"

// comparison replaces an operator of jq, which compares times as text, and for which every text is
// greater than every number.
type comparison struct {
	operator gojq.Operator
	index    int // in binding.operands
	// operand is the left side, or the right side if only the left one is a constant (isReversed).
	operand, other *place
	isReversed     bool
	literal        *gojq.Term        // the other side, if it is one constant
	constants      map[string]moment // the texts in the filter, parsed once
	check          *check
}

// checkKey identifies the comparisons that share a check. They differ at most in the quotes around their
// constant, so that `.value.id == 7 or .value.id == "7"` is valid.
type checkKey struct {
	input          *place
	operand, other string
	isOrdering     bool
}

// replaceComparison checks the sides of "a < b", and turns it into a call. text names it in errors.
func (s *subset) replaceComparison(q *gojq.Query, input *place, text string) {
	c := &comparison{operator: q.Op, isReversed: isConstantQuery(q.Left), constants: s.constants}
	operand, other := q.Left, q.Right
	if c.isReversed {
		operand, other = other, operand
	}
	if isConstantQuery(other) {
		c.literal = other.Term
	}

	// The checks rewrite the sides, so their texts are taken first.
	key := checkKey{input, operand.String(), strings.Trim(other.String(), `"`), c.isOrdering()}
	c.operand, c.other = s.checkSides(q, input)
	if c.isReversed {
		c.operand, c.other = c.other, c.operand
	}

	if s.sharedChecks[key] == nil {
		s.sharedChecks[key] = &check{text: fmt.Sprintf("comparison %.*s", errorRunesMax, text), part: c.operand.part}
		s.checks = append(s.checks, s.sharedChecks[key])
	}
	c.check, c.index = s.sharedChecks[key], len(s.comparisons)
	if c.literal != nil && c.literal.Type == gojq.TermTypeNull {
		c.check.noteFit()
	}

	name := fmt.Sprint("_compare", c.index)
	s.comparisons = append(s.comparisons, c)
	s.functions = append(s.functions, gojq.WithFunction(name, 3, 3, c.apply))
	*q = gojq.Query{Term: callTerm(name, q.Left, q.Right, &gojq.Query{Term: callTerm(bindingVariable)})}
}

// replaceIn turns the argument of "IN(a, b)" into ". == a, . == b", so that each value has its own check.
func (s *subset) replaceIn(values *gojq.Query, input *place, text string) {
	if values.Op == gojq.OpComma && isConstantQuery(values) {
		s.replaceIn(values.Left, input, text)
		s.replaceIn(values.Right, input, text)
		return
	}

	*values = gojq.Query{Left: identityQuery(), Op: gojq.OpEq, Right: new(*values)}
	s.replaceComparison(values, input, text)
}

func identityQuery() *gojq.Query { return &gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeIdentity}} }

func numberQuery(n int) *gojq.Query {
	return &gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeNumber, Number: fmt.Sprint(n)}}
}

func (c *comparison) isOrdering() bool { return c.operator != gojq.OpEq && c.operator != gojq.OpNe }

func (c *comparison) apply(_ any, operands []any) any {
	left, right := operands[0], operands[1]
	leftText, isLeftText := left.(string)
	rightText, isRightText := right.(string)
	if isLeftText && isRightText {
		return c.holds(c.compareTexts(leftText, rightText, operands[2].(*binding).operands[c.index]))
	}
	if left == nil || right == nil {
		return c.holds(gojq.Compare(left, right))
	}

	left, right = asNumber(left, right), asNumber(right, left)
	if leftType, rightType := gojq.TypeOf(left), gojq.TypeOf(right); leftType != rightType {
		c.check.noteMismatch(typeMismatch, leftType, rightType)
		if c.isOrdering() {
			return fmt.Errorf("cannot compare the types %s and %s; put a date in quotes, or use tonumber or numbers",
				leftType, rightType)
		}
		return c.operator == gojq.OpNe
	}

	c.check.noteFit()
	if isNaN(left) || isNaN(right) {
		return c.operator == gojq.OpNe
	}
	return c.holds(gojq.Compare(left, right))
}

// compareTexts orders two times of the same kind by their values, and any other texts by their bytes.
//
// Texts such as "7s" and "007s" may be IDs, so equality uses the values only if the schema declares a time,
// or if both texts are timestamps with a zone.
func (c *comparison) compareTexts(left, right string, types operandTypes) int {
	a, b := c.momentOf(left), c.momentOf(right)
	a, b = a.against(b.kind, left), b.against(a.kind, right)
	areTimes := a.kind == b.kind && a.kind != notTime

	value, kind, other := left, a.kind, right
	if c.isReversed {
		value, kind, other = right, b.kind, left
	}
	switch {
	case types.isRefuted:
	case !c.isOrdering() || areTimes || other == "":
		c.check.noteFit()
	case kind != notTime:
		c.check.noteMismatch("%.40q is not a %s, such as %.40q", other, kind, value)
	case value != "": // an empty text often stands for a missing time
		c.check.noteFit()
	}

	if areTimes && (c.isOrdering() || types.isTime || a.hasZone && b.hasZone && !types.isRaw) {
		return a.Compare(b.Time)
	}
	return strings.Compare(left, right)
}

var (
	literalTypes = map[gojq.TermType]string{
		gojq.TermTypeString: "string", gojq.TermTypeNumber: "number",
		gojq.TermTypeTrue: "boolean", gojq.TermTypeFalse: "boolean",
	}
	shapeTypes = map[jsonshape.Kind]string{
		jsonshape.Boolean: "boolean", jsonshape.Number: "number", jsonshape.Text: "string",
		jsonshape.Record: "object", jsonshape.Map: "object", jsonshape.Array: "array",
	}
	timeShapes = map[jsonshape.Kind]struct {
		kind    momentKind
		example string
	}{
		jsonshape.Instant:   {instant, "2026-01-31T12:00:00Z"},
		jsonshape.TimeOfDay: {timeOfDay, "12:30"},
		jsonshape.Duration:  {duration, "1.5s"},
	}
)

// mismatchWith returns the reason why no value of a shape fits the constant, or "". isDecided is false if only
// the records can show that. For example, an enum is a number if the schema lacks its symbol.
func (c *comparison) mismatchWith(s *jsonshape.Shape) (reason string, isDecided bool) {
	if c.literal == nil || literalTypes[c.literal.Type] == "" {
		return "", false
	}

	literalType, shapeType := literalTypes[c.literal.Type], shapeTypes[s.Kind]
	text, isText := stringOf(&gojq.Query{Term: c.literal})
	_, isSpecialNumber := specialNumbers[text]
	want, isTime := timeShapes[s.Kind]
	switch {
	case shapeType == literalType, s.Kind == jsonshape.Number && isSpecialNumber:
	case shapeType != "":
		reason = fmt.Sprintf(typeMismatch, shapeType, literalType)
	case !isText || s.Kind == jsonshape.Unknown:
		return "", false
	case isTime && parseMoment(text).against(want.kind, text).kind != want.kind && (text != "" || !c.isOrdering()):
		reason = fmt.Sprintf("%.40q is not a %s, such as %q", text, want.kind, want.example)
	case s.Kind == jsonshape.Enum && !c.isOrdering() && !s.HasSymbol(text):
		reason = fmt.Sprintf("%.40q is not a value of the enum", text)
	}
	return reason, true
}

func (c *comparison) momentOf(text string) moment {
	if !mayBeTime(text) {
		return moment{kind: notTime}
	}
	if m, ok := c.constants[text]; ok {
		return m
	}
	return parseMoment(text)
}

func (c *comparison) holds(order int) bool {
	switch c.operator {
	case gojq.OpEq:
		return order == 0
	case gojq.OpNe:
		return order != 0
	case gojq.OpLt:
		return order < 0
	case gojq.OpLe:
		return order <= 0
	case gojq.OpGt:
		return order > 0
	}
	return order >= 0
}

var specialNumbers = map[string]float64{"NaN": math.NaN(), "Infinity": math.Inf(1), "-Infinity": math.Inf(-1)}

// asNumber converts the text for a number that JSON lacks, if the other operand is a number.
func asNumber(value, other any) any {
	if text, ok := value.(string); ok && gojq.TypeOf(other) == "number" {
		if number, ok := specialNumbers[text]; ok {
			return number
		}
	}
	return value
}

func isNaN(value any) bool {
	number, ok := value.(float64)
	return ok && math.IsNaN(number)
}
