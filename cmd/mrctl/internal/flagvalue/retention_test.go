package flagvalue

import (
	"math"
	"testing"
	"time"
)

func TestParseRetentionRejectsZero(t *testing.T) {
	for in, want := range map[string]time.Duration{
		"7d":        7 * 24 * time.Hour,
		"1h30m":     90 * time.Minute,
		"1ms":       time.Millisecond,
		"unlimited": 0,
		"Unlimited": 0,
	} {
		if got, err := ParseRetentionTime(in); err != nil || got != want {
			t.Errorf("ParseRetentionTime(%q) = %v, %v, want %v", in, got, err, want)
		}
	}

	for _, in := range []string{"", "0", "0s", "7", "-1h", "1us", "1ms1us"} {
		if got, err := ParseRetentionTime(in); err == nil {
			t.Errorf("ParseRetentionTime(%q) = %v, want an error", in, got)
		}
	}

	for in, want := range map[string]int64{"10GiB": 10 << 30, "500MB": 500e6, "UNLIMITED": 0} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %v, %v, want %v", in, got, err, want)
		}
	}

	if got, err := ParseSize("0"); err == nil {
		t.Errorf("ParseSize(0) = %v, want an error", got)
	}
}

func TestFormatRetentionRoundTrip(t *testing.T) {
	for _, millis := range []int64{0, 1, 1500, 60_000, 90 * 60_000, 168 * 3600_000, 3600_000 + 1} {
		if back, err := ParseRetentionTime(FormatRetentionTime(millis)); err != nil || back.Milliseconds() != millis {
			t.Errorf("ParseRetentionTime(%q) = %v, %v, want %d ms", FormatRetentionTime(millis), back, err, millis)
		}
	}

	for _, bytes := range []int64{0, 1, 1000, 1 << 10, 5 << 20, 10 << 30, 1<<30 + 1<<20} {
		if back, err := ParseSize(FormatSize(bytes)); err != nil || back != bytes {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", FormatSize(bytes), back, err, bytes)
		}
	}

	if s := FormatRetentionTime(math.MaxInt64); s != "9223372036854775807ms" {
		t.Errorf("FormatRetentionTime(MaxInt64) = %q, want 9223372036854775807ms", s)
	}
}
