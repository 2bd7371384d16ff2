package console

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
)

const positionHelp = "enter \"start\", \"end\", an offset, a UTC time (2026-01-31 12:00) or a duration (15m " +
	"means 15 minutes ago)"

// parsePosition parses user input. An empty string gives position.None, which selects the newest
// records.
func parsePosition(s string, now time.Time) (position.Position, error) {
	if s = strings.TrimSpace(s); s == "" || strings.EqualFold(s, "newest") {
		return position.Position{}, nil
	}

	// Unlike mrctl, the console also takes an offset after "@", and the forms that its pages print.
	text := removeThousandsSeparators(strings.TrimSuffix(strings.TrimPrefix(s, "@"), " ago"))
	if at, ok := parseTimeOfDay(text, now); ok {
		return position.Position{Kind: position.Time, Value: at.UnixMilli()}, nil
	}

	p, err := position.Parse(text, now, time.UTC)
	if err != nil {
		return p, usageError(fmt.Sprintf("invalid offset or time %.40q: %s", s, positionHelp))
	}
	return p, nil
}

var groupedNumberPattern = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}(,\d{3})+$`)

// removeThousandsSeparators reverses formatNumber. It leaves other text, such as 1,5, unchanged.
func removeThousandsSeparators(text string) string {
	if groupedNumberPattern.MatchString(text) {
		return strings.ReplaceAll(text, ",", "")
	}
	return text
}

// parseTimeOfDay returns the latest time up to now that has the given UTC time of day.
func parseTimeOfDay(text string, now time.Time) (time.Time, bool) {
	for _, layout := range []string{"15:04", time.TimeOnly} {
		clock, err := time.Parse(layout, strings.TrimSuffix(text, " UTC"))
		if err != nil {
			continue
		}

		year, month, day := now.UTC().Date()
		at := time.Date(year, month, day, clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), time.UTC)
		if at.After(now) {
			at = at.AddDate(0, 0, -1)
		}
		return at, true
	}
	return time.Time{}, false
}

// captionSuffix returns the position as a suffix for a page's caption. For example, it returns " from
// offset 7" for the caption "25 records from offset 7".
func captionSuffix(p position.Position) string {
	switch p.Kind {
	case position.Offset:
		return " from offset " + formatNumber(p.Value)
	case position.Time:
		return " stored since " + formatTimestampToSecond(p.Value) + " UTC"
	}
	return ""
}
