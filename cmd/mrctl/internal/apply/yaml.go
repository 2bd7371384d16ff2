package apply

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/internal/yamlfile"
)

// parseDocument returns the root of the only YAML document in data, or nil if there is none.
func parseDocument(data []byte) (*yaml.Node, error) {
	root, secondLine, err := yamlfile.Parse(data)
	if err == nil && secondLine > 0 {
		return nil, fmt.Errorf("line %d: the file has more than one YAML document", secondLine)
	}
	return root, err
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isAbsent(n *yaml.Node) bool { return n == nil || n.ShortTag() == "!!null" }

// nodeReader reads typed values from YAML nodes. It keeps the first error, after which it returns
// zero values. A node that is nil or null also gives the zero value.
type nodeReader struct{ err error }

func (r *nodeReader) failf(n *yaml.Node, format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("line %d: %s", n.Line, fmt.Sprintf(format, args...))
	}
}

// has reports whether n has a value of the given kind. A value of another kind is an error.
func (r *nodeReader) has(n *yaml.Node, kind yaml.Kind, what, want string) bool {
	if r.err != nil || isAbsent(n) {
		return false
	}
	if n.Kind != kind {
		r.failf(n, "%s must be %s", what, want)
	}
	return r.err == nil
}

// mapping returns the values of a mapping by key. If knownKeys is not empty, other keys are errors.
func (r *nodeReader) mapping(n *yaml.Node, what string, knownKeys ...string) map[string]*yaml.Node {
	if !r.has(n, yaml.MappingNode, what, "a mapping of keys to values") {
		return nil
	}

	var decoded map[string]yaml.Node
	if err := n.Decode(&decoded); err != nil {
		if typeErr, ok := errors.AsType[*yaml.TypeError](err); ok {
			err = errors.New(typeErr.Errors[0])
		}
		r.failf(n, "cannot read %s: %v", what, err)
		return nil
	}

	for i := 0; i < len(n.Content); i += 2 {
		if isAbsent(resolveAlias(n.Content[i])) {
			r.failf(n.Content[i], "%s has an empty key", what)
		}
	}

	values := map[string]*yaml.Node{}
	for _, key := range slices.Sorted(maps.Keys(decoded)) {
		value := decoded[key]
		if len(knownKeys) > 0 && !slices.Contains(knownKeys, key) {
			r.failf(&value, "unknown key %.80q in %s (the keys are %s)%s", key, what, strings.Join(knownKeys, ", "),
				cliutil.FormatDidYouMean(key, knownKeys))
		}
		values[key] = resolveAlias(&value)
	}
	return values
}

func (r *nodeReader) list(n *yaml.Node, what string, itemsMax int) (items []*yaml.Node) {
	if !r.has(n, yaml.SequenceNode, what, "a list") {
		return nil
	}
	if len(n.Content) > itemsMax {
		r.failf(n, "%s has %d items, but the limit is %d", what, len(n.Content), itemsMax)
		return nil
	}

	for _, item := range n.Content {
		if isAbsent(resolveAlias(item)) {
			r.failf(item, "%s has an empty item", what)
		}
		items = append(items, resolveAlias(item))
	}
	return items
}

// text returns a scalar as it is written, so that the name 007 does not become 7.
func (r *nodeReader) text(n *yaml.Node, what string) string {
	if !r.has(n, yaml.ScalarNode, what, "a single value") {
		return ""
	}
	if len(n.Value) > valueBytesMax {
		r.failf(n, "%s has more than %d bytes", what, valueBytesMax)
		return ""
	}
	return n.Value
}

// value is like text, but requires a value and writes a whole number as an integer. Tools that hold
// numbers as floats, such as Helm, can write 604800000 as 6.048e+08.
func (r *nodeReader) value(n *yaml.Node, what string) string {
	if isAbsent(n) {
		r.failf(n, "%s has no value", what)
	}

	text := r.text(n, what)
	f, err := strconv.ParseFloat(text, 64)
	if err == nil && n.ShortTag() == "!!float" && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
		return strconv.FormatInt(int64(f), 10)
	}
	return text
}

// count returns a positive integer, or 0 if n is absent.
func (r *nodeReader) count(n *yaml.Node, what string) uint32 {
	if isAbsent(n) {
		return 0
	}

	text := r.value(n, what)
	count, err := strconv.ParseUint(text, 10, 32)
	if err != nil || count == 0 {
		r.failf(n, "%s must be a whole number of at least 1, not %.40q", what, text)
	}
	return uint32(count)
}

func (r *nodeReader) boolean(n *yaml.Node, what string) bool {
	text := r.text(n, what)
	if !isAbsent(n) && !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
		r.failf(n, "%s must be true or false, not %.40q", what, text)
	}
	return strings.EqualFold(text, "true")
}
