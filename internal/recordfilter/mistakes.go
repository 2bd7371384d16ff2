package recordfilter

import (
	"regexp"
	"slices"

	"github.com/itchyny/gojq"
)

// isCondition reports whether q has an operator other than a comma outside parentheses.
func isCondition(q *gojq.Query) bool { return q.Term == nil && q.Op != gojq.OpComma }

func isCallOf(q *gojq.Query, name string) bool {
	return q.Term != nil && q.Term.Func != nil && q.Term.Func.Name == name
}

// checkMistakes rejects the operations that are valid in jq, but do not mean what their author expects.
func (s *subset) checkMistakes(q *gojq.Query, isRecord bool) {
	isComparison := slices.Contains(comparisonOperators, q.Op)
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
