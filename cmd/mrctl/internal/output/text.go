package output

import (
	"fmt"
	"io"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// EmptyIfNil returns an empty slice in place of nil, so that JSON shows [] rather than null.
func EmptyIfNil[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// FormatList formats ids as "[1 2 3]", or as "-" if there are none.
func FormatList[T any](ids []T) string {
	if len(ids) == 0 {
		return "-"
	}
	return fmt.Sprint(ids)
}

// FormatIDOrNone formats an ID, or returns "none" for 0.
func FormatIDOrNone(id uint64) string {
	if id == 0 {
		return "none"
	}
	return fmt.Sprint(id)
}

// DashIfEmpty formats s as a table cell: "-" if s is empty, and otherwise s with its control
// characters escaped.
func DashIfEmpty(s string) string {
	if s == "" {
		return "-"
	}
	return usertext.Printable(s)
}

// EnumName returns the name of a protobuf enum value in lowercase and without prefix.
func EnumName(v fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), prefix))
}

// EscapingWriter escapes all control characters except newline and tab, so that text from the
// cluster cannot control the terminal. Each write must consist of whole UTF-8 characters. To escape
// newlines and tabs too, as in a name, pass the text through usertext.Printable first.
type EscapingWriter struct{ io.Writer }

func (w EscapingWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.Writer, usertext.PrintableLines(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
