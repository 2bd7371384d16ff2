package recordfilter

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/itchyny/gojq"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// BytesMax limits the text of a filter.
const BytesMax = 4 << 10

// SyntaxError describes an invalid filter.
type SyntaxError struct {
	Position int // in characters, from 1
	Reason   string
}

func (e *SyntaxError) Error() string {
	return fmt.Sprintf("invalid filter at position %d: %s", e.Position, usertext.Printable(e.Reason))
}

func errorAt(text string, byteOffset int, reason string) error {
	return &SyntaxError{1 + utf8.RuneCountInString(text[:min(max(byteOffset, 0), len(text))]), reason}
}

var (
	stringLiteralPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	// Text from a web page or a chat often has these characters.
	spaceReplacer = strings.NewReplacer("\u00a0", " ", "\ufeff", " ")
)

// Parse compiles a filter. Its error is a *SyntaxError.
func Parse(text string) (*Filter, error) {
	if len(text) > BytesMax {
		return nil, errorAt(text, BytesMax, fmt.Sprintf("the filter exceeds the limit of %d bytes", BytesMax))
	}

	text = replaceOutsideStrings(text, spaceReplacer)
	if strings.TrimSpace(text) == "" {
		return nil, errorAt(text, 0, `the filter is empty; try one like .value.status == "PAID"`)
	}

	query, err := gojq.Parse(text)
	if invalid, ok := errors.AsType[*gojq.ParseError](err); ok {
		return nil, errorAt(text, invalid.Offset-len(invalid.Token), invalid.Error()+hintFor(text))
	}
	if err != nil {
		return nil, errorAt(text, 0, err.Error())
	}

	s := &subset{
		text: text, uses: map[string]bool{}, sharedChecks: map[checkKey]*check{}, constants: map[string]moment{},
		paths: paths{names: map[string]bool{}, after: map[string][]string{}},
	}
	if s.checkQuery(query, &place{isRecord: true}); s.err != nil {
		return nil, s.err
	}

	code, err := gojq.Compile(query, append(s.functions, gojq.WithFunction(testFunction, 1, 1, s.patterns.test),
		gojq.WithVariables([]string{bindingVariable}))...)
	if err != nil {
		return nil, errorAt(text, 0, err.Error())
	}
	return &Filter{
		code: code, uses: s.uses, paths: s.paths, comparisons: s.comparisons, fields: s.fields, checks: s.checks,
		subjects: map[string]*subject{}, bindings: map[recordShapes]*binding{}, recordNames: map[string][]string{},
	}, nil
}

func replaceOutsideStrings(text string, replacer *strings.Replacer) string {
	var result strings.Builder
	end := 0
	for _, literal := range stringLiteralPattern.FindAllStringIndex(text, -1) {
		result.WriteString(replacer.Replace(text[end:literal[0]]) + text[literal[0]:literal[1]])
		end = literal[1]
	}
	return result.String() + replacer.Replace(text[end:])
}

// blankStrings replaces the strings of a filter with as many spaces.
func blankStrings(text string) string {
	return stringLiteralPattern.ReplaceAllStringFunc(text, func(s string) string { return strings.Repeat(" ", len(s)) })
}

// hintFor recognizes the habits of other languages.
func hintFor(text string) string {
	switch code := blankStrings(text); {
	case strings.ContainsAny(code, "'‘’“”"):
		return `; put text in straight double quotes, as in "PAID"`
	case strings.Contains(code, "&&") || strings.Contains(code, "||") ||
		strings.Contains(code, " AND ") || strings.Contains(code, " OR "):
		return "; join conditions with and, or"
	case strings.Contains(code, "===") || strings.Contains(code, "<>"):
		return "; compare with == or !="
	case strings.Contains(strings.ToLower(code), " in "):
		return `; write a list as in .value.status | IN("NEW", "PAID")`
	case strings.ContainsFunc(code, func(r rune) bool { return r >= utf8.RuneSelf }):
		return `; put a name with characters other than a to z in quotes, as in .value["größe"]`
	case strings.Contains(code, ":"):
		return `; write a condition like .value.status == "PAID"`
	}
	return ""
}
