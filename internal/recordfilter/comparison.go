package recordfilter

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/itchyny/gojq"
)

// orderFunction replaces <, <=, > and >=. In jq, every text is greater than every number, so comparing a
// date with milliseconds would silently match all records or none.
const orderFunction = "_order"

var orderOperators = []gojq.Operator{gojq.OpLt, gojq.OpLe, gojq.OpGt, gojq.OpGe}

// replaceOrder turns "a < b" into "_order(a; b) < 0".
func replaceOrder(q *gojq.Query) {
	call := &gojq.Func{Name: orderFunction, Args: []*gojq.Query{q.Left, q.Right}}
	q.Left = &gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeFunc, Func: call}}
	q.Right = numberQuery(0)
}

func numberQuery(n int) *gojq.Query {
	return &gojq.Query{Term: &gojq.Term{Type: gojq.TermTypeNumber, Number: fmt.Sprint(n)}}
}

func compareOperands(_ any, operands []any) any {
	left, right := gojq.TypeOf(operands[0]), gojq.TypeOf(operands[1])
	if left == right || left == "null" || right == "null" {
		return gojq.Compare(operands[0], operands[1])
	}
	return fmt.Errorf("cannot compare the types %s and %s; put a date in quotes, or use tonumber or numbers",
		left, right)
}

// isCondition reports whether q has an operator other than a comma outside parentheses.
func isCondition(q *gojq.Query) bool { return q.Term == nil && q.Op != gojq.OpComma }

func isCallOf(q *gojq.Query, name string) bool {
	return q.Term != nil && q.Term.Func != nil && q.Term.Func.Name == name
}

// checkMistakes rejects the operations that are valid in jq, but do not mean what their author expects.
func (s *subset) checkMistakes(q *gojq.Query, isRecord bool) {
	isComparison := q.Op == gojq.OpEq || q.Op == gojq.OpNe || slices.Contains(orderOperators, q.Op)
	_, isText := stringOf(q.Right)

	switch left := q.Left; {
	case q.Op == gojq.OpPipe && (left.Op == gojq.OpAnd || left.Op == gojq.OpOr ||
		left.Op == gojq.OpEq && !isCallOf(q.Right, "not")):
		s.fail(`\|`, `| applies to the whole condition before it; use parentheses, as in `+
			`.key == "a" and (.value.name | test("^b"))`)
	case q.Op == gojq.OpComma && (isCondition(left) || isCondition(q.Right)):
		s.fail(`,`, "a comma starts a second condition; write numbers without separators, and use IN for a list")
	case isComparison && isText && isRecord && left.Term != nil && left.Term.Index != nil &&
		slices.Contains(numberFields, left.Term.Index.Name) && len(left.Term.SuffixList) == 0:
		s.fail(regexp.QuoteMeta(left.String()), "%v is a number, and a timestamp counts milliseconds since 1970", left)
	}
}
