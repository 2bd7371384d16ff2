package flagvalue

import (
	"testing"
	"time"
)

func TestParseIntervalFormats(t *testing.T) {
	for typed, want := range map[string]time.Duration{
		"1h":    time.Hour,
		"1H":    time.Hour,
		"90 m":  90 * time.Minute,
		"1d":    24 * time.Hour,
		"1h30m": 90 * time.Minute,
		"10s":   10 * time.Second,
	} {
		if got, err := ParseInterval(typed); err != nil || got != want {
			t.Errorf("ParseInterval(%q) = %v, %v, want %v", typed, got, err, want)
		}
	}

	for _, typed := range []string{"", "1", "0h", "-1h", "hourly", "1ms", "99999999d", "d"} {
		if got, err := ParseInterval(typed); err == nil {
			t.Errorf("ParseInterval(%q) = %v, want an error", typed, got)
		}
	}
}
