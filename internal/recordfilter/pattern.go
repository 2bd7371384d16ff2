package recordfilter

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
)

// testFunction replaces jq's test, whose time the library cannot limit. Its argument is an index of
// the filter's patterns.
const testFunction = "_test"

const (
	patternInstructionsMax = 5000
	// patternStepsMax limits the product of a pattern's instructions and a text's bytes.
	patternStepsMax = 200 << 20
)

type pattern struct {
	*regexp.Regexp
	instructions int
}

type patterns struct{ all []pattern }

// add compiles a regular expression, and returns its index.
func (p *patterns) add(source, flags string) (index int, err error) {
	if strings.Trim(flags, "i") != "" {
		return 0, errors.New(`the only supported flag is "i"`)
	}
	if flags != "" {
		source = "(?i)" + source
	}

	parsed, err := syntax.Parse(source, syntax.Perl)
	if err != nil {
		return 0, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return 0, err
	}
	if len(program.Inst) > patternInstructionsMax {
		return 0, errors.New("the regular expression is too large")
	}

	compiled, err := regexp.Compile(source)
	p.all = append(p.all, pattern{compiled, len(program.Inst)})
	return len(p.all) - 1, err
}

func (p *patterns) test(input any, arguments []any) any {
	index, _ := arguments[0].(int)
	text, ok := input.(string)
	switch {
	case input == nil:
		return errors.New("test cannot be applied to: null") // gojq's wording; see ErrNull
	case !ok:
		return errors.New("test applies only to text")
	case len(text)*p.all[index].instructions > patternStepsMax:
		return fmt.Errorf("a text of %d bytes is too long for this regular expression", len(text))
	}
	return p.all[index].MatchString(text)
}
