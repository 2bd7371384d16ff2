package sanitize

import "strings"

// UTF8 replaces invalid UTF-8 in a client's string, so that it can be stored in a protobuf
// message.
func UTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// StringOrEmpty is UTF8 for a nullable string. It returns "" for nil.
func StringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return UTF8(*s)
}
