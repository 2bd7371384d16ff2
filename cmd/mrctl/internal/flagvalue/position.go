package flagvalue

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/units"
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

// ParseResetTarget parses the value of --to of a reset.
func ParseResetTarget(s string) (position.Position, error) { return parsePosition("--to", s) }

func parsePosition(flagName, s string) (position.Position, error) {
	p, err := position.Parse(s, time.Now(), time.Local)

	// A script that computes a duration must not skip all records by accident.
	ago, notDuration := units.ParseDuration(strings.TrimPrefix(strings.TrimSpace(s), "@"))
	if errors.Is(err, position.ErrUnknownForm) || p.Kind == position.Time && notDuration == nil && ago == 0 {
		return p, unknownPositionError(flagName, s)
	}
	if err != nil {
		return p, fmt.Errorf("invalid %s value: %w", flagName, err)
	}
	return p, nil
}

func unknownPositionError(flagName, s string) error {
	return fmt.Errorf("invalid %s value %q: want start (or earliest), end (or latest), an offset, "+
		"a time such as @2026-01-31T12:00:00Z, or a duration such as 15m for 15 minutes ago", flagName, s)
}

// ParseStartPosition parses the value of --from of a read. The result is never Signed.
func ParseStartPosition(s string) (position.Position, error) { return parseReadPosition("--from", s) }

// ParseEndPosition parses the value of --to of a read. The result is End, an Offset or a Time.
func ParseEndPosition(s string) (position.Position, error) {
	p, err := parseReadPosition("--to", s)
	if p.Kind == position.Start {
		err = fmt.Errorf("invalid --to value %q: a read stops before --to, so it would select no record", s)
	}
	return p, err
}

func parseReadPosition(flagName, s string) (position.Position, error) {
	p, err := parsePosition(flagName, s)
	if p.Kind != position.Signed {
		return p, err
	}

	if p.Value < 0 {
		return p, unknownPositionError(flagName, s)
	}
	return position.Position{Kind: position.Offset, Value: p.Value}, nil
}

// ClientPosition converts a position. It takes a signed number as an offset.
func ClientPosition(p position.Position) client.Position {
	switch p.Kind {
	case position.End:
		return client.End()
	case position.Offset, position.Signed:
		return client.Offset(p.Value)
	case position.Time:
		return client.Time(time.UnixMilli(p.Value))
	}
	return client.Start()
}
