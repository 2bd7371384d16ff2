package cliutil

import (
	"math"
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
	const day = 24 * time.Hour
	for in, want := range map[string]time.Duration{
		"168h":   7 * day,
		"7d":     7 * day,
		"7 D":    7 * day,
		"2w":     14 * day,
		"1d 12h": 36 * time.Hour,
		"0.5d":   12 * time.Hour,
		"24H":    day,
		"1h30m":  90 * time.Minute,
		"1.5s":   1500 * time.Millisecond,
		"0":      0,
		"-1h":    -time.Hour,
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
