package bounded

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

const (
	shownValueBytesMax = 60
	shownKeyBytesMax   = 100
)

// Misfit reports a JSON value that does not fit its schema. An encoder returns other errors only
// for an exceeded limit.
type Misfit struct {
	// IsAmbiguous means that the value fits in several ways, so no enclosing union may rule it out.
	IsAmbiguous bool

	reason string
	path   []string // from the value up to the root
}

// Misfitf returns a *Misfit. The callers up to the root add the path, with AtKey and AtIndex.
func Misfitf(format string, args ...any) error { return &Misfit{reason: fmt.Sprintf(format, args...)} }

// Ambiguousf is like Misfitf for a value that fits in several ways.
func Ambiguousf(format string, args ...any) error {
	return &Misfit{IsAmbiguous: true, reason: fmt.Sprintf(format, args...)}
}

// Want returns a *Misfit that shows the value and what the schema expects.
func (v *Value) Want(expected string) error {
	got := Printable(Shorten(v.Raw, shownValueBytesMax))
	if v.IsArray() {
		got = "an array"
	}
	if v.IsObject() {
		got = "an object"
	}

	return Misfitf("got %s, want %s", got, expected)
}

// Printable replaces the control characters of a text, because terminals interpret them.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}

		return r
	}, text)
}

// AtKey adds an object's key to the path of a *Misfit. It returns any other error unchanged.
func AtKey(key string, err error) error {
	if m, ok := err.(*Misfit); ok {
		m.path = append(m.path, "."+Shorten(key, shownKeyBytesMax))
	}

	return err
}

// AtIndex is like AtKey for an element of an array.
func AtIndex(index int, err error) error {
	if m, ok := err.(*Misfit); ok {
		m.path = append(m.path, "["+strconv.Itoa(index)+"]")
	}

	return err
}

// Depth returns the length of the path.
func (m *Misfit) Depth() int { return len(m.path) }

func (m *Misfit) Error() string {
	if len(m.path) == 0 {
		return m.reason
	}

	return fmt.Sprintf("field %q: %s", m.Field(), m.reason)
}

// Field returns the path, such as items[2].price.
func (m *Misfit) Field() string {
	path := slices.Clone(m.path)
	slices.Reverse(path)
	return strings.TrimPrefix(strings.Join(path, ""), ".")
}

// Reason returns the error without the path.
func (m *Misfit) Reason() string { return m.reason }
