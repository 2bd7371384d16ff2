package console

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/units"
)

// offsetSpec is a position in a partition, as entered by a user.
type offsetSpec struct {
	kind  offsetSpecKind
	value int64 // an offset, Unix milliseconds or an offset difference, depending on kind
}

type offsetSpecKind int

const (
	atNewest offsetSpecKind = iota
	atStart
	atEnd
	atOffset
	atTime
	atRelativeOffset // relative to the consumer group's committed offset, such as +5 or -2
)

const offsetSpecHelp = "enter \"start\", \"end\", an offset, a UTC time (2026-01-31 12:00) or a duration (15m " +
	"means 15 minutes ago)"

// parseOffsetSpec parses user input. An empty string selects the newest records.
func parseOffsetSpec(s string, now time.Time) (offsetSpec, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "", "newest":
		return offsetSpec{}, nil
	case "start", "earliest":
		return offsetSpec{kind: atStart}, nil
	case "end", "latest":
		return offsetSpec{kind: atEnd}, nil
	}

	s = strings.TrimSpace(strings.TrimPrefix(s, "@"))
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		if s[0] == '+' || s[0] == '-' {
			return offsetSpec{atRelativeOffset, n}, nil
		}
		return offsetSpec{atOffset, n}, nil
	}

	if d, err := units.ParseDuration(s); err == nil {
		return offsetSpec{atTime, now.Add(-d.Abs()).UnixMilli()}, nil
	}

	for _, layout := range []string{
		time.RFC3339, "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04",
		"2006-01-02T15:04", "2006-01-02",
	} {
		if t, err := time.Parse(layout, s); err == nil {
			return offsetSpec{atTime, t.UnixMilli()}, nil
		}
	}

	return offsetSpec{}, usageError(fmt.Sprintf("invalid offset or time %.40q: %s", s, offsetSpecHelp))
}

// String returns the position as a suffix for a page's caption. For example, it returns " from
// offset 7" for the caption "25 records from offset 7".
func (p offsetSpec) String() string {
	switch p.kind {
	case atOffset:
		return " from offset " + formatNumber(p.value)
	case atTime:
		return " stored since " + formatTimestampToSecond(p.value) + " UTC"
	}
	return ""
}
