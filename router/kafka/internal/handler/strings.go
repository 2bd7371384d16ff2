package handler

import "strings"

// ValidUTF8 replaces invalid UTF-8 in a client's string, so that it can be stored in a protobuf
// message.
func ValidUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// StringOrEmpty is ValidUTF8 for a nullable string. It returns "" for nil.
func StringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return ValidUTF8(*s)
}
