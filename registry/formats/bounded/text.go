package bounded

import (
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// nameBytesMax is needed because a namespace or base URI is written once, but is part of many
// names.
const nameBytesMax = 512

// ErrNesting reports a schema or record that is nested too deeply.
var ErrNesting = fmt.Errorf("the nesting exceeds the limit of %d levels", schema.NestingMax)

// CheckName limits the length of a qualified name or URI.
func CheckName(name string) error {
	if len(name) > nameBytesMax {
		return fmt.Errorf("the name that starts with %.40q exceeds the limit of %d bytes", name, nameBytesMax)
	}

	return nil
}

// Shorten replaces the middle of a long text with dots.
func Shorten(text string, bytesMax int) string {
	if len(text) <= bytesMax {
		return text
	}

	return strings.ToValidUTF8(text[:bytesMax/2]+"..."+text[len(text)-bytesMax/2:], "")
}

// Forms implements the methods of schema.Parsed that return a schema written in JSON.
type Forms struct {
	Source, Normal string
	Tolerated      []string
}

// Faults implements schema.Faulty.
func (f Forms) Faults() []string { return f.Tolerated }

// NormalForm implements schema.Parsed.
func (f Forms) NormalForm() string { return f.Normal }

// Text implements schema.Parsed.
func (f Forms) Text() (string, error) { return f.Source, nil }

// Serialized implements schema.Parsed.
func (f Forms) Serialized() (string, error) { return f.Source, nil }
