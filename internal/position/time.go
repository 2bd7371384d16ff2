package position

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// The time layouts that ParseTime accepts, with and without a time zone.
var (
	layoutsWithZone = []string{
		time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05 Z07:00", "2006-01-02T15:04 Z07:00",
		"2006-01-02T15:04:05Z0700", "2006-01-02T15:04Z0700", "2006-01-02T15:04:05 Z0700", "2006-01-02T15:04 Z0700",
		"2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07", "2006-01-02T15:04:05 Z07", "2006-01-02T15:04 Z07",
		"2006-01-02T15:04:05 MST", "2006-01-02T15:04 MST",
	}
	layoutsWithoutZone = []string{"2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02"}
)

var (
	// zoneNamePattern matches a time that repeats its UTC offset as a name, as Go's time.Time ("+0100 CET
	// m=+0.5") and Java's ZonedDateTime ("+01:00[Europe/Paris]") print it.
	zoneNamePattern = regexp.MustCompile(
		`^(.*:[\d.,]+ ?(?:Z|[+-]\d\d:?\d\d))(?: [A-Z]{3,5}| [+-]\d{2,4}|\[[^]]+])(?: M=[+-][\d.]+)?$`)
	subNanosecondPattern = regexp.MustCompile(`[.,]\d{9}0*[1-9]`)
)

// offsetSecondsLimit excludes the UTC offset 24:60, which Go parses but cannot parse again as 25:00.
const offsetSecondsLimit = 25 * 60 * 60

// ParseTime parses a date or time in RFC 3339 or a similar format, with an optional leading "@". A
// value without a time zone is interpreted in loc, and is an error if loc is nil. The only
// abbreviations are UTC, GMT and those of loc.
func ParseTime(s string, loc *time.Location) (time.Time, error) {
	text := strings.ToUpper(strings.TrimPrefix(strings.TrimSpace(s), "@"))
	if len(text) > 10 && text[10] == ' ' {
		text = text[:10] + "T" + text[11:]
	}
	text = zoneNamePattern.ReplaceAllString(text, "$1")

	for _, layout := range layoutsWithZone {
		t, err := time.ParseInLocation(layout, text, cmp.Or(loc, time.UTC))
		if err != nil {
			continue
		}

		name, offset := t.Zone()
		if max(offset, -offset) >= offsetSecondsLimit {
			continue
		}
		if strings.HasPrefix(name, "GMT") && len(name) > len("GMT") {
			return t.Add(-time.Duration(offset) * time.Second), nil // Go attaches the offset, but does not apply it
		}
		if offset == 0 && name != "" && name != "UTC" && name != "GMT" {
			return time.Time{}, fmt.Errorf(
				"ambiguous time zone %s in %q: use a UTC offset such as +02:00, or Z for UTC", name, s)
		}
		return t, nil
	}

	for _, layout := range layoutsWithoutZone {
		t, err := time.ParseInLocation(layout, text, cmp.Or(loc, time.UTC))
		if err == nil && loc == nil {
			return time.Time{}, fmt.Errorf("the time %q needs a time zone, such as Z for UTC or +02:00", s)
		}
		if err == nil {
			return t, nil
		}
	}

	return time.Time{}, fmt.Errorf("invalid time %.80q: want a format such as 2026-12-24T10:00:00Z or "+
		"2026-12-24T10:00:00+01:00", s)
}

// ParseZonelessTime is like ParseTime for a value that must have no time zone. The result is in UTC.
func ParseZonelessTime(s string) (time.Time, error) {
	if _, err := ParseTime(s, nil); err == nil {
		return time.Time{}, fmt.Errorf("the time %.80q must not have a time zone", s)
	}
	return ParseTime(s, time.UTC)
}

// HasSubNanoseconds reports whether parsing a time would drop digits of its seconds.
func HasSubNanoseconds(s string) bool { return subNanosecondPattern.MatchString(s) }
