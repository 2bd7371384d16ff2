package jsonschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	shownReasonsMax     = 3
	shownReasonBytesMax = 250
)

func (p *parsed) DecodeTyped(payload []byte) ([]byte, error) { return p.Decode(payload) }

func (p *parsed) Shape([]string) *jsonshape.Shape { return nil }

func (p *parsed) DecodeValues(payload []byte, _ schema.Reader) ([]byte, error) {
	return p.Decode(payload)
}

func (p *parsed) NewEncoder(string) (schema.Encoder, error) {
	v, err := p.newValidator()
	if err != nil {
		return nil, err
	}

	return v.encode, nil
}

func (p *parsed) newValidator() (*validator, error) {
	v, err := newValidator(p.Source, p.imports)
	if err != nil {
		return nil, fmt.Errorf("cannot validate records with this schema: %s", bounded.Printable(err.Error()))
	}

	return v, nil
}

func (v *validator) encode(text []byte) ([]byte, error) {
	if err := v.check(text); err != nil {
		return nil, err
	}

	var compact bytes.Buffer
	err := json.Compact(&compact, text)
	return compact.Bytes(), err
}

func (v *validator) check(text []byte) error {
	record, err := bounded.ParseRecord(text)
	if err != nil {
		return err
	}

	value, depth := toAny(record)
	err = v.validate(value, depth)
	if failure, ok := errors.AsType[*library.ValidationError](err); ok {
		return describeFailure(failure, value)
	}
	return err
}

// toAny returns a value in the types of encoding/json, and its levels of nesting.
func toAny(v *bounded.Value) (value any, depth int) {
	switch {
	case v.IsNull():
		return nil, 0
	case v.IsBool():
		return v.Raw == "true", 0
	case v.IsNumber():
		return json.Number(v.Raw), 0
	case v.IsString():
		return v.Text(), 0
	}

	items := make([]any, len(v.Items))
	for i, item := range v.Items {
		var itemDepth int
		items[i], itemDepth = toAny(item)
		depth = max(depth, itemDepth+1)
	}
	if v.IsArray() {
		return items, depth
	}

	object := make(map[string]any, len(items))
	for i, item := range v.Items {
		object[item.Key] = items[i]
	}

	return object, depth
}

// violation is a failed keyword, with the path of the value that causes the failure.
type violation struct {
	path []string
	kind library.ErrorKind
}

// describeFailure reports the deepest value that fails, because the branch of an anyOf that matches
// the most levels is probably the intended one.
func describeFailure(failure *library.ValidationError, value any) error {
	violations := appendViolations(nil, failure)
	path := slices.MinFunc(violations, func(a, b violation) int {
		if len(a.path) != len(b.path) {
			return len(b.path) - len(a.path)
		}

		return slices.Compare(a.path, b.path)
	}).path

	var reasons []string
	for _, found := range violations {
		if len(reasons) < shownReasonsMax && slices.Equal(found.path, path) {
			reasons = append(reasons, describeKind(found.kind))
		}
	}

	slices.Sort(reasons)
	return addPath(bounded.Misfitf("%s", strings.Join(slices.Compact(reasons), "; ")), value, path)
}

func appendViolations(found []violation, failure *library.ValidationError) []violation {
	path := slices.Clip(failure.InstanceLocation)
	switch k := failure.ErrorKind.(type) {
	case *kind.Required:
		return append(found, violation{append(path, k.Missing[0]), k})
	case *kind.AdditionalProperties:
		return append(found, violation{append(path, slices.Min(k.Properties)), k})
	case *kind.PropertyNames:
		// The library does not copy this path, so later validation can overwrite it.
		return append(found, violation{nil, k})
	case *kind.Contains, *kind.MinContains:
		return append(found, violation{path, k})
	}

	if len(failure.Causes) == 0 {
		return append(found, violation{path, failure.ErrorKind})
	}
	for _, cause := range failure.Causes {
		found = appendViolations(found, cause)
	}

	return found
}

func describeKind(failed library.ErrorKind) string {
	switch failed.(type) {
	case *kind.Required:
		return "the required field is missing"
	case *kind.AdditionalProperties, *kind.FalseSchema:
		return "the schema allows no value here"
	}

	reason := failed.LocalizedString(message.NewPrinter(language.English))
	return bounded.Printable(bounded.Shorten(strings.ReplaceAll(reason, "\n", " "), shownReasonBytesMax))
}

// addPath follows the path through the value, to distinguish an index from a key.
func addPath(misfit error, value any, path []string) error {
	if len(path) == 0 {
		return misfit
	}

	items, _ := value.([]any)
	index, err := strconv.Atoi(path[0])
	if err == nil && index >= 0 && index < len(items) {
		return bounded.AtIndex(index, addPath(misfit, items[index], path[1:]))
	}

	object, _ := value.(map[string]any)
	return bounded.AtKey(path[0], addPath(misfit, object[path[0]], path[1:]))
}
