package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
	"strings"
)

const (
	// A comparison does not run a longer pattern.
	matchedPatternBytesMax = 256
	stepsPerInstruction    = 4
	matchWorkPerStep       = 32
)

var (
	// quotingSyntax matches the constructs in which brackets and parentheses lose their meaning.
	quotingSyntax = regexp.MustCompile(`\\[Qc]|\(\?#|\(\?[a-zA-Z]*x`)
	repeatRange   = regexp.MustCompile(`^\{(\d{1,9}),(\d{1,9})\}`)

	// portableSyntax matches a pattern that means the same in Go, ECMAScript, Java and Python, for
	// text in printable ASCII.
	portableSyntax = regexp.MustCompile(`^(` + portableEscape + `|\{\d+(,\d*)?\}|` +
		`\[\^?(` + portableEscape + `|[^\\\[\]&^])(` + portableEscape + `|[^\\\[\]&])*\]|[^\\\[{])*$`)
	flagGroup      = regexp.MustCompile(`\(\?[^:]`)
	printableASCII = regexp.MustCompile(`^[ -~]*$`)
)

const portableEscape = `\\[dDwWsS[:punct:]]`

// checkPattern rejects only a pattern that is malformed in both ECMAScript and Java. No Go library
// knows all valid constructs of the two, so it checks their common structure.
func checkPattern(pattern string) error {
	err := scanPattern(pattern, false)
	if err == nil || quotingSyntax.MatchString(pattern) || scanPattern(pattern, true) == nil {
		return nil
	}

	return fmt.Errorf("%.200q is not a valid regular expression: %w", pattern, err)
}

func scanPattern(pattern string, isJava bool) error {
	depth := 0
	previous := byte('|')
	for i := 0; i < len(pattern); i++ {
		c := pattern[i]
		switch {
		case c == '\\' && i+1 == len(pattern):
			return errors.New("a backslash has nothing to escape")
		case c == '\\':
			i++
		case c == '[':
			size, err := scanClass(pattern[i:], isJava)
			if err != nil {
				return err
			}

			i += size - 1
		case c == '(':
			depth++
		case c == ')' && depth == 0:
			return errors.New("a ) has no matching (")
		case c == ')':
			depth--
		case c == '*' && strings.IndexByte("|(*+?", previous) >= 0, c == '+' && (previous == '|' || previous == '('),
			c == '?' && previous == '|':
			return fmt.Errorf("a %c has nothing to repeat", c)
		case c == '{' && isReversedRepeat(pattern[i:]):
			return errors.New("a repetition has its maximum before its minimum")
		}

		previous = c
	}
	if depth > 0 {
		return errors.New("a ( is not closed")
	}

	return nil
}

func isReversedRepeat(rest string) bool {
	match := repeatRange.FindStringSubmatch(rest)
	if match == nil {
		return false
	}

	// Neither call can fail for nine digits.
	least, _ := strconv.Atoi(match[1])
	most, _ := strconv.Atoi(match[2])
	return least > most
}

// scanClass returns the size of the character class with which rest starts. Java nests classes,
// and reads a leading ] as a character.
func scanClass(rest string, isJava bool) (int, error) {
	depth := 0
	for i := 0; i < len(rest); i++ {
		switch c := rest[i]; {
		case c == '\\':
			i++
		case c == '[' && (isJava || i == 0):
			depth++
			if isJava && strings.HasPrefix(rest[i+1:], "^]") {
				i += 2
			} else if isJava && strings.HasPrefix(rest[i+1:], "]") {
				i++
			}
		case c == ']' && depth == 1:
			return i + 1, checkRanges(strings.TrimPrefix(rest[1:i], "^"))
		case c == ']':
			depth--
		}
	}

	return 0, errors.New("a [ is not closed")
}

// checkRanges checks only a class of plain characters.
func checkRanges(class string) error {
	if strings.ContainsAny(class, `\[&`) {
		return nil
	}

	runes := []rune(class)
	for i := 0; i+2 < len(runes); i++ {
		if runes[i+1] != '-' {
			continue
		}
		if runes[i] > runes[i+2] {
			return fmt.Errorf("the range %q is reversed", string(runes[i:i+3]))
		}

		i += 2
	}

	return nil
}

// matchResult is the result of matching a property's name against a pattern.
type matchResult int

const (
	mayMatch matchResult = iota
	doesMatch
	doesNotMatch
)

// namePattern is a key of patternProperties. It is zero unless all validators read it alike.
type namePattern struct {
	compiled     *regexp.Regexp
	instructions int
	prefix       string // with which every matching name starts
}

func (c comparison) namePattern(source string) namePattern {
	pattern, ok := c.patterns[source]
	if c.SpendOn(source) && !ok {
		pattern = compileNamePattern(source)
		c.patterns[source] = pattern
		c.Spend(len(source) + pattern.instructions*stepsPerInstruction)
	}

	return pattern
}

// compileNamePattern discards errors, because a pattern that Go cannot run may match any name.
func compileNamePattern(source string) (pattern namePattern) {
	if len(source) > matchedPatternBytesMax || !printableASCII.MatchString(source) ||
		!portableSyntax.MatchString(source) || flagGroup.MatchString(source) {
		return pattern
	}

	tree, err := syntax.Parse(source, syntax.Perl)
	if err != nil {
		return pattern
	}

	program, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return pattern
	}

	pattern.instructions = len(program.Inst)
	pattern.compiled, err = regexp.Compile(source)
	isAnchored := tree.Op == syntax.OpConcat && tree.Sub[0].Op == syntax.OpBeginText
	if err == nil && isAnchored && tree.Sub[1].Op == syntax.OpLiteral && tree.Sub[1].Flags&syntax.FoldCase == 0 {
		pattern.prefix = string(tree.Sub[1].Rune)
	}

	return pattern
}

func (c comparison) match(source, name string) matchResult {
	pattern := c.namePattern(source)
	work := (1 + len(name)) * (1 + pattern.instructions)
	switch {
	case pattern.compiled == nil || !c.Spend(1+work/matchWorkPerStep) || !printableASCII.MatchString(name):
		return mayMatch
	case pattern.compiled.MatchString(name):
		return doesMatch
	}

	return doesNotMatch
}

// mayOverlap reports whether a name may match both patterns.
func (c comparison) mayOverlap(a, b string) bool {
	first, second := c.namePattern(a).prefix, c.namePattern(b).prefix
	return strings.HasPrefix(first, second) || strings.HasPrefix(second, first)
}
