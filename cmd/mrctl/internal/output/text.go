package output

import (
	"fmt"
	"strings"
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

// DashIfEmpty returns s, or "-" if s is empty.
func DashIfEmpty(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// EnumName returns the name of a protobuf enum value in lowercase and without prefix.
func EnumName(v fmt.Stringer, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(v.String(), prefix))
}
