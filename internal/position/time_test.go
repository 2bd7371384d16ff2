package position

import (
	"strings"
	"testing"
	"time"
)

func TestParseTimeFormats(t *testing.T) {
	loc := time.FixedZone("here", 3600)
	for typed, want := range map[string]string{
		"2026-12-24T10:00:00Z": "2026-12-24T10:00:00Z",
		// A leading @ is accepted, as in "mrctl read --from @TIME".
		"@2026-12-24T10:00:00Z":     "2026-12-24T10:00:00Z",
		"2026-12-24t10:00:00z":      "2026-12-24T10:00:00Z",
		"2026-12-24 10:00:00+02:00": "2026-12-24T08:00:00Z",
		"2026-12-24T10:00:00+0200":  "2026-12-24T08:00:00Z",
		"2026-12-24 10:00+0200":     "2026-12-24T08:00:00Z",
		"2026-12-24 10:00:00+02":    "2026-12-24T08:00:00Z", // PostgreSQL

		"2026-12-24 10:00:00.5 +0200 EET m=+0.25": "2026-12-24T08:00:00Z", // Go
		"2026-12-24 10:00:00 -0300 -03":           "2026-12-24T13:00:00Z",
		"2026-12-24T10:00+01:00[Europe/Paris]":    "2026-12-24T09:00:00Z", // Java

		"2026-12-24 10:00Z":    "2026-12-24T10:00:00Z",
		"2026-12-24 10:00 UTC": "2026-12-24T10:00:00Z",
		"2026-12-24 10:00":     "2026-12-24T09:00:00Z",
		"2026-12-24 10:00:30":  "2026-12-24T09:00:30Z",
		" 2026-12-24 ":         "2026-12-23T23:00:00Z",
	} {
		if got, err := ParseTime(typed, loc); err != nil || got.UTC().Format(time.RFC3339) != want {
			t.Errorf("ParseTime(%q) = %v, %v, want %s", typed, got, err, want)
		}
	}

	for _, typed := range []string{"", "yesterday", "10:00", "24.12.2026", "2026-13-01", "2026-12-24 10:00 CET"} {
		if got, err := ParseTime(typed, loc); err == nil || !strings.Contains(err.Error(), "Z") {
			t.Errorf("ParseTime(%q) = %v, %v, want an error that shows the Z suffix", typed, got, err)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	f.Add("2026-12-24 10:00")
	f.Add("2026-12-24T10:00:00.5+02:00")
	f.Fuzz(func(t *testing.T, s string) {
		at, err := ParseTime(s, time.UTC)
		if err != nil {
			return
		}
		if again, err := ParseTime(at.Format(time.RFC3339Nano), time.UTC); at.Year() > 0 &&
			(err != nil || !again.Equal(at)) {
			t.Errorf("ParseTime(%q) = %v, which reparses as %v, %v, want the same time", s, at, again, err)
		}
	})
}
