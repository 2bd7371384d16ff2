package recordfilter

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
)

const (
	timeBytesMax = 100
	// zoneLetters start Z, UTC, GMT and an offset.
	zoneLetters = "ZzUuGg+-"
)

type momentKind string

// The kinds have the names that errors show.
const (
	notTime   momentKind = "text"
	instant   momentKind = "time"
	timeOfDay momentKind = "time of day"
	duration  momentKind = "duration in seconds"
)

// moment is the value of a text that spells a time. A duration counts from 1970.
type moment struct {
	time.Time
	kind    momentKind
	hasZone bool
}

var (
	// durationPattern matches Protobuf's JSON form.
	durationPattern   = regexp.MustCompile(`^-?\d{1,12}(\.\d{1,9})?s$`)
	timePrefixPattern = regexp.MustCompile(`^\d{4}(-\d\d(-\d\dT\d\d)?)?$`)
)

// against returns the meaning of m, which was parsed from text, in a comparison with the other kind. Against an
// instant, a year, month or hour is its first instant.
func (m moment) against(other momentKind, text string) moment {
	const layout = "2006-01-02T15"
	if m.kind != notTime || other != instant || !timePrefixPattern.MatchString(text) {
		return m
	}

	t, err := time.Parse(layout[:len(text)], text)
	if err != nil {
		return m // the numbers are out of range, so the text is no time
	}
	return moment{Time: t, kind: instant}
}

func mayBeTime(text string) bool {
	return len(text) >= 2 && len(text) <= timeBytesMax && (text[0] == '-' || text[0] >= '0' && text[0] <= '9')
}

// parseMoment reads a time without a zone as UTC.
func parseMoment(text string) moment {
	switch {
	case len(text) >= len(time.DateOnly) && text[4] == '-' && text[7] == '-':
		return parseInstant(text)
	case len(text) >= len("15:04") && text[2] == ':':
		if t, err := time.Parse(time.TimeOnly[:min(len(text), len(time.TimeOnly))], text); err == nil {
			return moment{Time: t, kind: timeOfDay}
		}
	case strings.HasSuffix(text, "s") && durationPattern.MatchString(text):
		return parseDuration(text)
	}
	return moment{kind: notTime}
}

func parseInstant(text string) moment {
	// Trying the layout that fits the text first is much faster than position.ParseTime.
	layout, hasZone := time.RFC3339, strings.ContainsAny(text[len(time.DateOnly):], zoneLetters)
	switch {
	case len(text) == len(time.DateOnly):
		layout = time.DateOnly
	case hasZone:
	case text[len(time.DateOnly)] == ' ':
		layout = time.DateTime
	default:
		layout = "2006-01-02T15:04:05"
	}

	t, err := time.Parse(layout, text)
	if err != nil {
		t, err = position.ParseTime(text, time.UTC)
	}
	if err != nil {
		return moment{kind: notTime}
	}
	return moment{t, instant, hasZone}
}

// parseDuration does not use time.Duration, which ends at 292 years. The text must match durationPattern.
func parseDuration(text string) moment {
	digits, isNegative := strings.CutPrefix(strings.TrimSuffix(text, "s"), "-")
	whole, fraction, _ := strings.Cut(digits, ".")

	// Neither call can fail for text that matches the pattern.
	seconds, _ := strconv.ParseInt(whole, 10, 64)
	nanos, _ := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
	if isNegative {
		seconds, nanos = -seconds, -nanos
	}
	return moment{Time: time.Unix(seconds, nanos), kind: duration}
}
