package jsonschema

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	// A step applies one subschema to one value. The steps bound the memory, because the library
	// keeps an error with a path for each failure.
	validationStepsMax = 300_000
	levelsPerStep      = 12
	namesPerStep       = 8

	validationTimeMax   = 5 * time.Second
	validationFramesMax = 20_000
	callsPerStackCheck  = 256

	patternBytesMax      = 16 << 10
	patternStackSlotsMax = 100_000
)

// validator adds limits to the library, which has no way to cancel a validation. Each subschema
// gets a format that counts the work, and that panics with a validationStop at a limit.
type validator struct {
	root     *library.Schema
	timeMax  time.Duration
	patterns []string // those that a record can reach

	// These fields describe the current record.
	deadline     time.Time
	steps, calls int
	stepWeight   int
}

type validationStop struct{ err error }

func newValidator(text string, imports []schema.Import) (*validator, error) {
	v := &validator{timeMax: validationTimeMax}
	pending, err := compile(text, imports, func(source string) (library.Regexp, error) {
		return &lazyPattern{validator: v, source: source}, nil
	})
	if err != nil {
		return nil, err
	}

	v.root = pending[0]
	seen := map[*library.Schema]bool{nil: true}
	for i := 0; i < len(pending); i++ {
		if s := pending[i]; !seen[s] {
			seen[s] = true
			pending = append(append(pending, sameValueSchemas(s)...), childSchemas(s)...)
			v.addCheck(s)
			if s.Pattern != nil {
				v.patterns = append(v.patterns, s.Pattern.String())
			}
			for pattern := range s.PatternProperties { // checkUsable sorts them, so the order does not matter
				v.patterns = append(v.patterns, pattern.String())
			}
		}
	}

	return v, nil
}

func (v *validator) validate(value any, depth int) (err error) {
	defer func() {
		cause := recover()
		if stop, ok := cause.(validationStop); ok {
			err = stop.err
		} else if cause != nil {
			panic(cause)
		}
	}()

	v.deadline = time.Now().Add(v.timeMax)
	v.steps, v.calls, v.stepWeight = 0, 0, 1+depth/levelsPerStep
	return v.root.Validate(value)
}

// addCheck replaces the schema's format, which the registry treats as an annotation.
func (v *validator) addCheck(s *library.Schema) {
	// The library skips the format after an enum has failed, so the enum must come later.
	if s.Enum != nil {
		s.AllOf = append(s.AllOf, &library.Schema{Enum: s.Enum, DraftVersion: s.DraftVersion, Location: s.Location})
		s.Enum = nil
	}

	names := len(s.Required)
	for _, required := range s.DependentRequired {
		names += namesPerStep + len(required)
	}
	for _, dependency := range s.Dependencies {
		required, _ := dependency.([]string)
		names += namesPerStep + len(required)
	}

	ownSteps := len(sameValueSchemas(s)) + names/namesPerStep
	stepsPerMember := 1 + len(s.PatternProperties)
	s.Format = &library.Format{Validate: func(value any) error {
		items, _ := value.([]any)
		object, _ := value.(map[string]any)
		v.spend(ownSteps + len(items) + len(object)*stepsPerMember)
		return nil
	}}
}

// spend counts the steps that the library is about to take.
func (v *validator) spend(steps int) {
	v.calls++
	v.steps += steps * v.stepWeight

	switch {
	case v.steps > validationStepsMax:
		panic(validationStop{fmt.Errorf("validating the record exceeds the limit of %d steps", validationStepsMax)})
	case time.Now().After(v.deadline):
		panic(validationStop{v.timeLimitError()})
	case v.calls%callsPerStackCheck == 0 && runtime.Callers(validationFramesMax, make([]uintptr, 1)) > 0:
		panic(validationStop{fmt.Errorf("validating the record exceeds the limit of %d nested calls",
			validationFramesMax)})
	}
}

func (v *validator) timeLimitError() error {
	return fmt.Errorf("%w of %v", schema.ErrTimeLimit, v.timeMax)
}

// sameValueSchemas returns the subschemas that apply to the same value as s.
func sameValueSchemas(s *library.Schema) []*library.Schema {
	all := slices.Concat([]*library.Schema{s.Ref, s.RecursiveRef, s.Not, s.If, s.Then, s.Else},
		s.AllOf, s.AnyOf, s.OneOf, slices.Collect(maps.Values(s.DependentSchemas)))
	if s.DynamicRef != nil {
		all = append(all, s.DynamicRef.Ref)
	}
	for _, dependency := range s.Dependencies {
		all = appendSchemas(all, dependency)
	}

	return slices.DeleteFunc(all, func(s *library.Schema) bool { return s == nil })
}

// childSchemas returns the subschemas for the items, members and keys. Some are nil.
func childSchemas(s *library.Schema) []*library.Schema {
	all := slices.Concat(
		[]*library.Schema{s.PropertyNames, s.UnevaluatedProperties, s.Contains, s.Items2020, s.UnevaluatedItems},
		s.PrefixItems, slices.Collect(maps.Values(s.Properties)), slices.Collect(maps.Values(s.PatternProperties)))
	return appendSchemas(all, s.AdditionalProperties, s.Items, s.AdditionalItems)
}

func appendSchemas(all []*library.Schema, keywords ...any) []*library.Schema {
	for _, value := range keywords {
		switch value := value.(type) {
		case *library.Schema:
			all = append(all, value)
		case []*library.Schema:
			all = append(all, value...)
		}
	}

	return all
}

// lazyPattern compiles a pattern at its first use, so that an unsupported pattern in a stored schema
// affects only the records that need it. Package regexp lacks the lookaheads that generators write.
type lazyPattern struct {
	validator *validator
	source    string
	compiled  *regexp2.Regexp
}

func (p *lazyPattern) String() string { return p.source }

// MatchString implements library.Regexp.
func (p *lazyPattern) MatchString(text string) bool {
	p.validator.spend(0)

	isMatch, err := p.match(text)
	if errors.Is(err, schema.ErrTimeLimit) {
		panic(validationStop{fmt.Errorf("cannot check the pattern %.100q: %w", p.source, err)})
	}
	if err != nil {
		reason := bounded.Printable(err.Error())
		panic(validationStop{fmt.Errorf("cannot check the pattern %.100q: %s", p.source, reason)})
	}

	return isMatch
}

func (p *lazyPattern) match(text string) (_ bool, err error) {
	if p.compiled == nil {
		p.compiled, err = compilePattern(p.source)
		if err != nil {
			return false, err
		}
	}

	p.compiled.MatchTimeout = time.Until(p.validator.deadline)
	isMatch, err := p.compiled.MatchString(text)
	if errors.Is(err, regexp2.ErrMatchTimeout) {
		return false, p.validator.timeLimitError() // the library's error quotes the whole text
	}

	return isMatch, err
}

// compilePattern tries the strictest dialect first. ECMAScript needs its Unicode mode for \p{L},
// but rejects escapes such as \_ in that mode. The RE2 mode has Java's flags, such as (?i).
func compilePattern(source string) (compiled *regexp2.Regexp, err error) {
	if len(source) > patternBytesMax {
		return nil, fmt.Errorf("the pattern exceeds the limit of %d bytes", patternBytesMax)
	}

	source = translateJava(source)
	dialects := []regexp2.RegexOptions{regexp2.ECMAScript | regexp2.Unicode, regexp2.RE2}
	if !strings.Contains(strings.ToLower(source), `\p{`) {
		dialects = append(dialects, regexp2.ECMAScript) // which reads \p as the letter
	}

	for _, dialect := range dialects {
		compiled, err = regexp2.Compile(source, dialect, regexp2.OptionMaxBacktrackingStackSize(patternStackSlotsMax))
		if err == nil {
			break
		}
	}

	return compiled, err
}
