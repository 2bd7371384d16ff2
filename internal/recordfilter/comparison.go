package recordfilter

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"github.com/itchyny/gojq"
)

var comparisonOperators = []gojq.Operator{gojq.OpEq, gojq.OpNe, gojq.OpLt, gojq.OpLe, gojq.OpGt, gojq.OpGe}

// comparison replaces an operator of jq, which compares times as text, and for which every text is
// greater than every number.
type comparison struct {
	operator gojq.Operator
	text     string
	// isReversed is true if the constant is on the left.
	isReversed bool
	constants  map[string]moment // the texts in the filter, parsed once
	history    *history
	enum       *lastEnum
}

// history records the types that an expression has been compared with, in all records so far.
type history struct {
	hasFit   atomic.Bool
	mismatch atomic.Pointer[error]
}

// replaceComparison turns "a < b" into a call. The comparisons of one expression share their history,
// so that `.value.id == 5 or .value.id == "5"` is valid.
func (s *subset) replaceComparison(q *gojq.Query, text, operand string) {
	if s.histories[operand] == nil {
		s.histories[operand] = &history{}
	}
	if s.paths.enums[s.paths.last] == nil {
		s.paths.enums[s.paths.last] = &lastEnum{}
	}

	c := &comparison{
		operator: q.Op, text: text, isReversed: isConstantQuery(q.Left), constants: s.constants,
		history: s.histories[operand], enum: s.paths.enums[s.paths.last],
	}
	call := &gojq.Func{Name: fmt.Sprint("_compare", len(s.comparisons)), Args: []*gojq.Query{q.Left, q.Right}}
	s.comparisons = append(s.comparisons, c)
	s.functions = append(s.functions, gojq.WithFunction(call.Name, 2, 2, c.apply))
	*q = gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeFunc, Func: call}}
}

// replaceIn turns "IN(a)" into "any(. == a; .)".
func (s *subset) replaceIn(call *gojq.Func, text string) {
	identity := &gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeIdentity}}
	equality := &gojq.Query{Left: identity, Op: gojq.OpEq, Right: call.Args[0]}
	s.replaceComparison(equality, text, text)
	call.Name, call.Args = "any", []*gojq.Query{equality, identity}
}

func numberQuery(n int) *gojq.Query {
	return &gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeNumber, Number: fmt.Sprint(n)}}
}

func (c *comparison) isOrdering() bool { return c.operator != gojq.OpEq && c.operator != gojq.OpNe }

func (c *comparison) apply(_ any, operands []any) any {
	left, right := operands[0], operands[1]
	leftText, isLeftText := left.(string)
	rightText, isRightText := right.(string)
	if isLeftText && isRightText {
		return c.holds(c.compareTexts(leftText, rightText))
	}
	if left == nil || right == nil {
		return c.holds(gojq.Compare(left, right))
	}

	left, right = asNumber(left, right), asNumber(right, left)
	if leftType, rightType := gojq.TypeOf(left), gojq.TypeOf(right); leftType != rightType {
		c.noteMismatch("its sides have the types %s and %s", leftType, rightType)
		if c.isOrdering() {
			return fmt.Errorf("cannot compare the types %s and %s; put a date in quotes, or use tonumber or numbers",
				leftType, rightType)
		}
		return c.operator == gojq.OpNe
	}

	c.noteFit()
	if isNaN(left) || isNaN(right) {
		return c.operator == gojq.OpNe
	}
	return c.holds(gojq.Compare(left, right))
}

// compareTexts compares two times of the same kind by their values, and any other texts by their bytes.
func (c *comparison) compareTexts(left, right string) int {
	a, b := c.momentOf(left), c.momentOf(right)
	if a.kind == b.kind && a.kind != notTime {
		c.noteFit()
		return a.Compare(b.Time)
	}

	if !c.history.hasFit.Load() && c.isReversed {
		c.noteTexts(right, b.kind, left)
	} else if !c.history.hasFit.Load() {
		c.noteTexts(left, a.kind, right)
	}
	return strings.Compare(left, right)
}

// noteTexts records whether a record's text is of a type to which the other text belongs.
func (c *comparison) noteTexts(value string, kind momentKind, other string) {
	hasSymbol := c.enum.Load()
	switch {
	case kind != notTime && (kind != instant || !c.isOrdering() || !isTimePrefix(other)):
		c.noteMismatch("%.40q is not a %s, such as %.40q", other, kind, value)
	case hasSymbol != nil && !c.isOrdering() && (*hasSymbol)(value) && !(*hasSymbol)(other):
		c.noteMismatch("%.40q is not a value of the enum, such as %.40q", other, value)
	default:
		c.noteFit()
	}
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

func (c *comparison) noteFit() {
	if !c.history.hasFit.Load() {
		c.history.hasFit.Store(true)
	}
}

func (c *comparison) noteMismatch(format string, args ...any) {
	if c.history.mismatch.Load() == nil {
		c.history.mismatch.CompareAndSwap(nil, new(fmt.Errorf(
			"the filter's comparison %.*s fits no record: %s", errorRunesMax, c.text, fmt.Sprintf(format, args...))))
	}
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
