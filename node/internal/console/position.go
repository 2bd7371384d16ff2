package console

import (
	"fmt"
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

	// Unlike mrctl, the console also takes an offset after "@".
	p, err := position.Parse(strings.TrimPrefix(s, "@"), now, time.UTC)
	if err != nil {
		return p, usageError(fmt.Sprintf("invalid offset or time %.40q: %s", s, positionHelp))
	}
	return p, nil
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
