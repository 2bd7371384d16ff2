package security

import (
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/internal/units"
)

func TestParseRateRoundTrip(t *testing.T) {
	for in, want := range map[string]uint64{
		"10MB":                10e6,
		"10MB/s":              10e6,
		"1GB":                 1e9,
		"512kB":               512e3,
		"64MiB/s":             64 << 20,
		"1000":                1000,
		"7":                   7,
		"10 mb/s":             10e6,
		"unlimited":           0,
		"9223372036854775807": math.MaxInt64,
	} {
		got, err := parseRate(in)
		if err != nil || got != want {
			t.Errorf("parseRate(%q) = %d, %v, want %d", in, got, err, want)
		}
		if back, err := parseRate(units.FormatRate(got)); err != nil || back != got {
			t.Errorf("round trip of %q: parseRate(%q) = %d, %v, want %d", in, units.FormatRate(got), back, err, got)
		}
	}

	for _, in := range []string{"", "0", "0MB", "-1MB", "1.5B", "MB", "10Mbit", "1MiBMB", "99999999999GB"} {
		if got, err := parseRate(in); err == nil {
			t.Errorf("parseRate(%q) = %d, want an error", in, got)
		}
	}
}
