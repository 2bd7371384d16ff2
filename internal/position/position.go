package position

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/units"
)

// Kind is the form of a Position.
type Kind uint8

// The kinds. Parse never returns None.
const (
	None Kind = iota
	Start
	End // the last stable offset, because a later one would skip part of an open transaction
	Offset
	Time
	// Signed is a number with a sign. A reset moves by that many records, and each reader has its
	// own rule.
	Signed
)

// Position is a position in a partition.
type Position struct {
	Kind  Kind
	Value int64 // an offset, Unix milliseconds or a signed number, depending on Kind
}

// ErrUnknownForm is the error for text that resembles no position. Each caller lists the forms that it
// accepts.
var ErrUnknownForm = errors.New("not a position")

// Parse parses start, end, a number, a time, or a duration that counts back from now. A time and a
// duration may follow "@". A time without a time zone is in zone, and is an error if zone is nil.
func Parse(text string, now time.Time, zone *time.Location) (Position, error) {
	text = strings.TrimSpace(text)
	switch strings.ToLower(text) {
	case "start", "earliest":
		return Position{Kind: Start}, nil
	case "end", "latest":
		return Position{Kind: End}, nil
	}

	switch n, err := strconv.ParseInt(text, 10, 64); {
	case errors.Is(err, strconv.ErrRange):
		return Position{}, errors.New("the number is too large")
	case err == nil && (text[0] == '+' || text[0] == '-'):
		return Position{Signed, n}, nil
	case err == nil:
		return Position{Offset, n}, nil
	}

	// "@0" could be meant as a Unix time.
	rest, isMarked := strings.CutPrefix(text, "@")
	if ago, err := units.ParseDuration(rest); err == nil && strings.Trim(rest, "+-0 ") != "" {
		return Position{Time, now.Add(-ago.Abs()).UnixMilli()}, nil
	}

	t, err := ParseTime(strings.TrimSpace(rest), zone)
	switch {
	case err == nil:
		return Position{Time, t.UnixMilli()}, nil
	case isMarked || strings.Count(rest, "-") >= 2:
		return Position{}, err
	}
	return Position{}, ErrUnknownForm
}

// IsFuture reports whether p is a time after now, which usually comes from a wrong time zone. A
// reset to it skips all records.
func (p Position) IsFuture(now time.Time) bool { return p.Kind == Time && p.Value > now.UnixMilli() }
