package flagvalue

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// NormalizeReadPosition normalizes the value of --from or --to. It trims and lowercases the value,
// and maps Kafka's "earliest" and "latest" to "start" and "end".
func NormalizeReadPosition(s string) string {
	s = strings.ToLower(strings.TrimSpace(s))
	switch s {
	case "earliest":
		return "start"
	case "latest":
		return "end"
	}
	return s
}

// ParsePosition parses a position in a partition: start, end, an offset, a time, or a duration that
// counts back from now. Error messages refer to the flag as flagName.
func ParsePosition(flagName, s string) (client.Position, error) {
	switch NormalizeReadPosition(s) {
	case "start":
		return client.Start(), nil
	case "end":
		return client.End(), nil
	}

	at, err := parseOffset(flagName, s, "start (or earliest), end (or latest), an offset, "+
		"a time such as @2026-01-31T12:00:00Z, or a duration such as 15m for 15 minutes ago")
	if err == nil {
		return at, nil
	}
	if ago, err := cliutil.ParseDuration(strings.TrimPrefix(s, "@")); err == nil && ago > 0 {
		return client.Time(time.Now().Add(-ago)), nil
	}

	t, errTime := ParseTime(s, time.Local)
	if errTime == nil {
		return client.Time(t), nil
	}
	if strings.HasPrefix(s, "@") {
		err = fmt.Errorf("%s: %w", flagName, errTime)
	}
	return client.Position{}, err
}

// ResetTarget is the value of "consumer reset --to".
type ResetTarget struct {
	// Position is the position to reset the committed offset to. It is unused if IsRelative is
	// true.
	Position client.Position
	// OffsetOrDelta is the signed number of records by which to move the committed offset, if
	// IsRelative is true. Otherwise it is the absolute offset, if the user gave one.
	OffsetOrDelta int64
	IsRelative    bool
}

// ParseResetTarget parses the value of "consumer reset --to". An integer with a sign is relative to
// the committed offset. Every other value means the same as for ParsePosition.
func ParseResetTarget(s string) (ResetTarget, error) {
	s = strings.TrimSpace(s)
	n, err := strconv.ParseInt(s, 10, 64)
	if errors.Is(err, strconv.ErrRange) {
		return ResetTarget{}, fmt.Errorf("invalid --to value %q: the number is too large", s)
	}
	if err == nil && (s[0] == '+' || s[0] == '-') {
		return ResetTarget{OffsetOrDelta: n, IsRelative: true}, nil
	}

	position, err := ParsePosition("--to", s)
	if err != nil && !strings.HasPrefix(s, "@") {
		err = fmt.Errorf("%w; to move by a number of records, write +100 or -100", err)
	}
	return ResetTarget{Position: position, OffsetOrDelta: n}, err
}

// ParseEndPosition parses the value of --to: an offset, "end" or "latest".
func ParseEndPosition(s string) (client.Position, error) {
	if NormalizeReadPosition(s) == "end" {
		return client.End(), nil
	}
	return parseOffset("--to", s, `an offset, "end" or "latest"`)
}

func parseOffset(flagName, s, expectedFormats string) (client.Position, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 {
		return client.Position{}, fmt.Errorf("invalid %s value %q: want %s", flagName, s, expectedFormats)
	}
	return client.Offset(n), nil
}
