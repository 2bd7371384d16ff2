package recordfilter

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/itchyny/gojq"
)

// conversionsMax limits the calls of functions that copy their input.
const conversionsMax = 16

type function struct {
	argumentsMin, argumentsMax int
	isConversion               bool
}

var functions = map[string]function{
	"IN": {1, 1, false}, "all": {0, 2, false}, "any": {0, 2, false}, "ascii_downcase": {0, 0, true},
	"ascii_upcase": {0, 0, true}, "contains": {1, 1, false}, "endswith": {1, 1, false}, "has": {1, 1, false},
	"length": {}, "not": {}, "select": {1, 1, false}, "startswith": {1, 1, false}, "test": {1, 2, false},
	"numbers": {}, "strings": {}, "tonumber": {}, "tostring": {0, 0, true}, "type": {},
}

var operators = []gojq.Operator{gojq.OpPipe, gojq.OpComma, gojq.OpAnd, gojq.OpOr, gojq.OpAlt,
	gojq.OpEq, gojq.OpNe, gojq.OpLt, gojq.OpLe, gojq.OpGt, gojq.OpGe}

// subset checks that a query stays within the supported part of jq. It keeps the first error.
//
// Its methods take the place of an expression's input, and return the place of its output.
type subset struct {
	text         string
	uses         map[string]bool
	patterns     patterns
	conversions  int
	paths        paths
	comparisons  []*comparison
	fields       []*fieldAccess
	checks       []*check
	sharedChecks map[checkKey]*check
	constants    map[string]moment
	functions    []gojq.CompilerOption
	err          error
}

// fail reports an error at the first match of a regular expression outside strings, because the
// library's syntax tree has no positions. If the match has = or [, the position is there.
func (s *subset) fail(where, format string, args ...any) {
	if s.err != nil {
		return
	}

	offset := 0
	if found := regexp.MustCompile(where).FindStringIndex(blankStrings(s.text)); found != nil {
		offset = found[0] + max(0, strings.IndexAny(s.text[found[0]:found[1]], "=["))
	}
	s.err = errorAt(s.text, offset, fmt.Sprintf(format, args...))
}

func wordPattern(name string) string { return regexp.QuoteMeta(name) + `\b` }

func (s *subset) checkQuery(q *gojq.Query, input *place) *place {
	switch {
	case q == nil:
	case q.Meta != nil || len(q.Imports)+len(q.FuncDefs)+len(q.Patterns) > 0:
		s.fail(`\b(module|import|include|def|as)\b`, "a filter cannot define functions or variables")
	case q.Term != nil:
		return s.checkTerm(q.Term, input)
	case q.Op == gojq.OpPipe:
		s.checkMistakes(q, input.isRecord)
		return s.checkQuery(q.Right, s.checkQuery(q.Left, input))
	case q.Op == gojq.OpAssign:
		s.fail(`[^=!<>]=[^=]`, "compare with ==")
	case q.Op == gojq.OpSub:
		s.fail(`-`, `a filter cannot subtract; put a name with a hyphen in quotes, as in .headers["trace-id"]`)
	case q.Left == nil:
		s.fail(`^`, "the filter has no condition")
	case !slices.Contains(operators, q.Op):
		s.fail(regexp.QuoteMeta(q.Op.String()), "a filter cannot use the operator %v", q.Op)
	case slices.Contains(comparisonOperators, q.Op):
		s.checkMistakes(q, input.isRecord)
		s.replaceComparison(q, input, q.String())
	default:
		s.checkMistakes(q, input.isRecord)
		left, right := s.checkSides(q, input)
		if q.Op == gojq.OpComma || q.Op == gojq.OpAlt {
			return eitherPlace(left, right)
		}
	}
	return unknownPlace()
}

func (s *subset) checkSides(q *gojq.Query, input *place) (left, right *place) {
	left, right = s.checkQuery(q.Left, input), s.checkQuery(q.Right, input)
	if left.isRecord || right.isRecord {
		s.useAllFields()
	}
	return left, right
}

func (s *subset) useAllFields() {
	for _, name := range fieldNames {
		s.uses[name] = true
	}
}

// checkTerm also rewrites t, so that fieldAccess.visit precedes each field name.
func (s *subset) checkTerm(t *gojq.Term, at *place) *place {
	head, suffixes := new(*t), t.SuffixList
	head.SuffixList = nil
	switch t.Type {
	case gojq.TermTypeIdentity:
	case gojq.TermTypeRecurse:
		s.paths.readsAll, s.paths.last = true, anyName
		s.useAllFields()
		at = unknownPlace()
	case gojq.TermTypeIndex:
		head, suffixes = identityQuery().Term, slices.Concat([]*gojq.Suffix{{Index: t.Index}}, suffixes)
	case gojq.TermTypeFunc:
		if t.Func.Name == "has" && len(t.Func.Args) == 1 {
			// A test for a field needs no check of its name.
			name, _ := stringOf(t.Func.Args[0])
			head = s.visitBefore(&fieldAccess{name: name, check: &check{}}, head)
		}
		at = s.checkCall(t.Func, at)
	case gojq.TermTypeQuery:
		at = s.checkQuery(t.Query, at)
	default:
		at = unknownPlace()
		if !isConstant(t) {
			s.fail(`[{@]|(^|[^\w.\]])\[|\b(if|try|reduce|foreach|label|break)\b`,
				"a filter cannot build values or use control flow, as in %.40s", t)
		} else if t.Type == gojq.TermTypeString {
			s.constants[t.Str.Str], at = parseMoment(t.Str.Str), textPlace(t.Str.Str)
		}
	}

	for i := 0; i < len(suffixes); i++ {
		suffix := suffixes[i]
		switch name := s.checkIndex(suffix.Index, at.isRecord); {
		case suffix.Iter:
			s.paths.readsAll = true
			if at.isRecord {
				s.useAllFields()
			}
			at = at.elements()
		case suffix.Index == nil:
		case suffix.Index.IsSlice:
			at = at.slice()
		case name == "":
			at = at.elements()
		case at.isRecord:
			at = at.field(name)
		default:
			isOptional := i+1 < len(suffixes) && suffixes[i+1].Optional
			field := s.addField(at, name, isOptional)
			read := s.visitBefore(field, &gojq.Term{Type: gojq.TermTypeIndex, Index: suffix.Index})
			if isOptional {
				i++
				read.SuffixList = []*gojq.Suffix{suffixes[i]}
			}
			head, at = pipe(head, read), field.place
			continue
		}
		head.SuffixList = append(head.SuffixList, suffix)
	}

	*t = *head
	return at
}

// checkIndex returns the name of the field, or "" if the index is nil or a number.
func (s *subset) checkIndex(index *gojq.Index, isRecord bool) string {
	if index == nil {
		return ""
	}

	name := index.Name
	if index.Str != nil {
		name = index.Str.Str
	} else if name == "" {
		name, _ = stringOf(index.Start)
	}

	switch {
	case index.Str != nil && len(index.Str.Queries) > 0, !isConstantQuery(index.Start), !isConstantQuery(index.End):
		s.fail(`\[`, "an index must be a number or a text")
	case isRecord && !slices.Contains(fieldNames, name):
		s.fail(`\.`+wordPattern(index.Name), "a record has no field %.40q; write .value%.40s, or use one of .%s",
			name, "."+strings.TrimPrefix(index.String(), "."), strings.Join(fieldNames, ", ."))
	case isRecord:
		s.uses[name], s.paths.last = true, ""
	case name != "":
		s.paths.add(name)
	}
	return name
}

func (s *subset) checkCall(call *gojq.Func, input *place) *place {
	where := wordPattern(call.Name)
	f, ok := functions[call.Name]
	if f.isConversion {
		s.conversions++
	}
	if slices.Contains([]string{"all", "any", "has", "length", "tostring"}, call.Name) {
		s.paths.readsAll = true
	}

	switch {
	case slices.Contains(fieldNames, call.Name):
		s.fail(where, "a field starts with a dot, as in .%s", call.Name)
	case !ok:
		s.fail(where, "unknown name %.40s; put text in double quotes, or use one of the functions %s", call.Name,
			strings.Join(slices.Sorted(maps.Keys(functions)), ", "))
	case len(call.Args) < f.argumentsMin || len(call.Args) > f.argumentsMax:
		s.fail(where, "%s cannot have %d arguments", call.Name, len(call.Args))
	case s.conversions > conversionsMax:
		s.fail(where, "the filter exceeds the limit of %d conversions", conversionsMax)
	case call.Name == "test":
		s.replaceTest(call)
	case call.Name == "contains" && !isConstantQuery(call.Args[0]):
		s.fail(where, "the argument of contains must be a text or an array of constants; test fields with ==")
	case call.Name == "IN" && call.Args[0].Term != nil && call.Args[0].Term.Array != nil:
		s.fail(where, `list the values without brackets, as in IN("NEW", "PAID")`)
	case call.Name == "select":
		s.checkQuery(call.Args[0], input)
		return input
	case (call.Name == "any" || call.Name == "all") && len(call.Args) == 2:
		s.checkQuery(call.Args[1], s.checkQuery(call.Args[0], input))
	default:
		s.checkArguments(call, input)
	}
	return unknownPlace()
}

func (s *subset) checkArguments(call *gojq.Func, input *place) {
	if input.isRecord {
		s.useAllFields()
		input = unknownPlace()
	}

	switch call.Name {
	case "IN":
		s.replaceIn(call.Args[0], input, call.String())
		call.Name, call.Args = "any", []*gojq.Query{call.Args[0], identityQuery()}
		return
	case "any", "all":
		input = input.elements()
	}

	for _, argument := range call.Args {
		if name, ok := stringOf(argument); ok && call.Name == "has" {
			s.paths.add(name)
		}
		s.checkQuery(argument, input)
	}
}

func (s *subset) replaceTest(call *gojq.Func) {
	var arguments [2]string
	for i, argument := range call.Args {
		var ok bool
		if arguments[i], ok = stringOf(argument); !ok {
			s.fail(`\btest\b`, "the arguments of test must be texts in double quotes")
		}
	}

	index, err := s.patterns.add(arguments[0], arguments[1])
	if err != nil {
		s.fail(`\btest\b`, "%v", err)
	}

	call.Name = testFunction
	call.Args = []*gojq.Query{numberQuery(index)}
}

func stringOf(q *gojq.Query) (text string, ok bool) {
	if q == nil || q.Term == nil || q.Term.Type != gojq.TermTypeString || !isConstantQuery(q) {
		return "", false
	}
	return q.Term.Str.Str, true
}

// isConstantQuery accepts nil, a literal, and a list of literals.
func isConstantQuery(q *gojq.Query) bool {
	switch {
	case q == nil:
		return true
	case len(q.FuncDefs)+len(q.Patterns) > 0:
		return false
	case q.Term != nil:
		return len(q.Term.SuffixList) == 0 && isConstant(q.Term)
	}
	return q.Op == gojq.OpComma && isConstantQuery(q.Left) && isConstantQuery(q.Right)
}

func isConstant(t *gojq.Term) bool {
	switch t.Type {
	case gojq.TermTypeNull, gojq.TermTypeTrue, gojq.TermTypeFalse, gojq.TermTypeNumber:
		return true
	case gojq.TermTypeString:
		return len(t.Str.Queries) == 0
	case gojq.TermTypeUnary:
		return isConstantQuery(&gojq.Query{Term: t.Unary.Term})
	case gojq.TermTypeArray:
		return isConstantQuery(t.Array.Query)
	}
	return false
}
