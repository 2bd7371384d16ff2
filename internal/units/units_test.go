package units

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestSizeFormats(t *testing.T) {
	for in, want := range map[string]int64{
		"10GiB":               10 << 30,
		"512mib":              512 << 20,
		"1 KiB":               1024,
		"1.5GiB":              3 << 29,
		"1TiB":                1 << 40,
		"4Gi":                 4 << 30,
		"512Mi":               512 << 20,
		"64Ki":                64 << 10,
		"1Ti":                 1 << 40,
		"1.1Ki":               1126,
		"10\u00a0GiB\r":       10 << 30,
		"7 bytes":             7,
		"500MB":               500e6,
		"1gb":                 1e9,
		"0.5 kB":              500,
		"7":                   7,
		"7B":                  7,
		" 1000 ":              1000,
		"9223372036854775807": math.MaxInt64,
	} {
		if got, err := ParseSize(in); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %v, %v, want %v", in, got, err, want)
		}
	}

	for _, in := range []string{
		"", "0", "0GiB", "-1", "+1", "1G", "1k", "1.5", "GiB", "0x10", "1_000", "1,5GiB", "1.2.3GB", "1e3", "1/2GB",
		"9223372036854775808", "9007199254740992KiB",
	} {
		if got, err := ParseSize(in); err == nil {
			t.Errorf("ParseSize(%q) = %v, want an error", in, got)
		}
	}
}

func TestDurationFormats(t *testing.T) {
	for in, want := range map[string]time.Duration{
		"168h":           7 * day,
		"7d":             7 * day,
		"7 D":            7 * day,
		"7 days":         7 * day,
		"1 Day 12 hours": 36 * time.Hour,
		"90 min":         90 * time.Minute,
		"5m\r":           5 * time.Minute,
		"2w":             14 * day,
		"1d 12h":         36 * time.Hour,
		"0.5d":           12 * time.Hour,
		"24H":            day,
		"1h30m":          90 * time.Minute,
		"1.5s":           1500 * time.Millisecond,
		"0":              0,
		"-1h":            -time.Hour,
	} {
		if got, err := ParseDuration(in); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", in, got, err, want)
		}
	}

	for _, in := range []string{
		"", " ", "7", "d", "5M", "1y", "7d5", "-7d", "1,5h", "999999999w", "106751d 24h",
		"1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d",
	} {
		if got, err := ParseDuration(in); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", in, got)
		}
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	for in, want := range map[string]string{
		"":           "is empty",
		"0":          "less than 1 byte",
		"-1Gi":       "is negative",
		"4G":         "ambiguous unit G",
		"4Gigs":      `unknown unit "Gigs"`,
		"1,5Gi":      "has a comma",
		"1.5":        "whole number of bytes",
		"1.2.3GB":    `"1.2.3" is not a number`,
		"${MEMORY}":  "does not start with a digit",
		"99999999Ti": "too large",
	} {
		if _, err := ParseSize(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseSize(%q) returned %v, want an error with %q", in, err, want)
		}
	}

	for in, want := range map[string]string{
		"7":          "the number 7 has no unit",
		"1 year":     `unknown unit "year"`,
		"5M":         "ambiguous unit M",
		"999999999w": "too large",
	} {
		if _, err := ParseDuration(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseDuration(%q) returned %v, want an error with %q", in, err, want)
		}
	}
}

func TestFormatUsesLargestExactUnit(t *testing.T) {
	for millis, want := range map[int64]string{604800000: "7 days", 3600000: "1 hour", 1500: "1500 ms", 0: "0 ms"} {
		if got := FormatMillis(millis); got != want {
			t.Errorf("FormatMillis(%d) = %q, want %q", millis, got, want)
		}
	}

	for bytes, want := range map[int64]string{10 << 30: "10 GiB", 500e6: "500 MB", 1001: "1001 bytes"} {
		if got := FormatSize(bytes); got != want {
			t.Errorf("FormatSize(%d) = %q, want %q", bytes, got, want)
		}
	}
}

func FuzzFormatRoundTrip(f *testing.F) {
	for _, n := range []int64{1, 1000, 60_000, 604800000, 10 << 30, math.MaxInt64} {
		f.Add(n)
	}
	f.Fuzz(func(t *testing.T, n int64) {
		if back, err := ParseSize(FormatSize(n)); n > 0 && (err != nil || back != n) {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", FormatSize(n), back, err, n)
		}

		fitsDuration := n >= 0 && n <= time.Duration(math.MaxInt64).Milliseconds()
		if back, err := ParseDuration(FormatMillis(n)); fitsDuration && (err != nil || back.Milliseconds() != n) {
			t.Errorf("ParseDuration(%q) = %v, %v, want %d ms", FormatMillis(n), back, err, n)
		}
	})
}

func FuzzParseSizeAndDuration(f *testing.F) {
	f.Add("1.5GiB")
	f.Add("1d 12h")
	f.Fuzz(func(t *testing.T, s string) {
		if n, err := ParseSize(s); err == nil && n <= 0 {
			t.Errorf("ParseSize(%q) = %d, want a positive size or an error", s, n)
		}
		d, err := ParseDuration(s)
		if known, errKnown := time.ParseDuration(s); errKnown == nil && (err != nil || d != known) {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v, as from time.ParseDuration", s, d, err, known)
		}
	})
}

func TestFormatSizeRoundedUp(t *testing.T) {
	for bytes, want := range map[uint64]string{
		0: "0 B", 10 << 20: "10 MiB", 10<<20 + 1: "11 MiB", 1<<30 + 1: "1.1 GiB", 999<<20 + 1: "1 GiB",
	} {
		if got := FormatSizeRoundedUp(bytes); got != want {
			t.Errorf("FormatSizeRoundedUp(%d) = %q, want %q", bytes, got, want)
		}
	}
}
