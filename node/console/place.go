package console

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// place is where in a partition something begins.
type place struct {
	kind placeKind
	n    int64 // an offset, milliseconds since 1970, or records
}

type placeKind int

const (
	atNewest placeKind = iota
	atStart
	atEnd
	atOffset
	atTime
	atShift // so many records from where somebody is
)

const placesSay = "enter \"start\", \"end\", an offset, a UTC time (2026-01-31 12:00) or a duration (15m means 15 minutes ago)"

// parsePlace reads what people type. Empty is what is newest.
func parsePlace(s string, now time.Time) (place, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "", "newest":
		return place{}, nil
	case "start":
		return place{kind: atStart}, nil
	case "end":
		return place{kind: atEnd}, nil
	}
	s = strings.TrimSpace(strings.TrimPrefix(s, "@"))
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		if s[0] == '+' || s[0] == '-' {
			return place{atShift, n}, nil
		}
		return place{atOffset, n}, nil
	}
	if d, err := time.ParseDuration(s); err == nil {
		return place{atTime, now.Add(-d.Abs()).UnixMilli()}, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02 15:04:05", "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04", "2006-01-02"} {
		if t, err := time.Parse(layout, s); err == nil {
			return place{atTime, t.UnixMilli()}, nil
		}
	}
	return place{}, usageError(fmt.Sprintf("invalid offset or time %.40q: %s", s, placesSay))
}

// String says where, behind "the first records".
func (p place) String() string {
	switch p.kind {
	case atOffset:
		return " from offset " + number(p.n)
	case atTime:
		return " stored since " + moment(p.n) + " UTC"
	}
	return ""
}
