package recordtext

import (
	"strings"
	"unicode/utf8"
)

// ParseHeader parses "NAME=VALUE" or "NAME: VALUE". The name ends at the first separator, and the white space
// around a name or a value is ignored. JSON is refused, because it would give a useless name.
func ParseHeader(text string) (name, value string, ok bool) {
	text = strings.TrimSpace(text)
	separator := strings.IndexAny(text, ":=")
	if separator <= 0 || strings.ContainsAny(text[:1], `{["`) || !utf8.ValidString(text) {
		return "", "", false
	}
	return strings.TrimSpace(text[:separator]), strings.TrimSpace(text[separator+1:]), true
}
