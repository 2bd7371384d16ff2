package console

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
)

func TestParsePositionAcceptsPrintedValues(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) position.Position {
		return position.Position{Kind: position.Time, Value: now.Add(-d).UnixMilli()}
	}

	earlier := now.Add(-4 * time.Minute)
	for text, want := range map[string]position.Position{ // order does not matter
		formatNumber(4998):                {Kind: position.Offset, Value: 4998},
		" 1,234,567\u00a0":                {Kind: position.Offset, Value: 1234567},
		formatNumber(-1000):               {Kind: position.Signed, Value: -1000},
		"11:56":                           ago(4 * time.Minute),
		"12:01":                           ago(24*time.Hour - time.Minute),
		formatTimeOfDay(earlier) + " UTC": ago(4 * time.Minute),
		formatTimestamp(earlier.UnixMilli()) + " UTC": ago(4 * time.Minute),
		formatTimestampToSecond(earlier.UnixMilli()):  ago(4 * time.Minute),
		formatAge(5 * time.Second):                    ago(5 * time.Second),
		formatAge(4 * time.Minute):                    ago(4 * time.Minute),
		formatAge(3 * time.Hour):                      ago(3 * time.Hour),
		formatAge(72 * time.Hour):                     ago(72 * time.Hour),
	} {
		if got, err := parsePosition(text, now); err != nil || got != want {
			t.Errorf("parsePosition(%q) = %v, %v, want %v", text, got, err, want)
		}
	}

	for _, text := range []string{"4,99", "1,5", "0,500", "4.998", "25:00"} {
		if got, err := parsePosition(text, now); err == nil {
			t.Errorf("parsePosition(%q) = %v, want an error", text, got)
		}
	}
}
