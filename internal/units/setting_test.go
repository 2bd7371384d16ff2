package units

import (
	"strings"
	"testing"
)

func TestSettingRoundTrip(t *testing.T) {
	for _, c := range []struct{ name, value, shown string }{
		{"retention.ms", "604800000", "7 days"},
		{"retention.ms", "7", "7 ms"},
		{"retention.ms", "0", "0 ms"},
		{"retention.ms", "-1", "unlimited"},
		{"retention.ms", "99999999999999999", "99999999999999999"},
		{"retention.bytes", "-1", "unlimited"},
		{"retention.bytes", "10737418240", "10 GiB"},
		{"max.compaction.lag.ms", "9223372036854775807", "unlimited"},
		{"flush.messages", "9223372036854775807", "unlimited"},
		{"local.retention.ms", "-2", "-2"},
		{"min.insync.replicas", "2", "2"},
		{"cleanup.policy", "unlimited", "unlimited"},
	} {
		if got := FormatSetting(c.name, c.value); got != c.shown {
			t.Errorf("FormatSetting(%s, %s) = %q, want %q", c.name, c.value, got, c.shown)
		}
		if got, err := ParseSetting(c.name, c.shown); err != nil || got != c.value {
			t.Errorf("ParseSetting(%s, %q) = %q, %v, want %s", c.name, c.shown, got, err, c.value)
		}
	}
}

func TestParseSettingRejectsWrongUnit(t *testing.T) {
	for _, assignment := range []string{
		"retention.ms=10GiB", "retention.ms=-1h", "retention.ms=1us", "retention.bytes=7d", "segment.bytes=unlimited",
	} {
		name, text, _ := strings.Cut(assignment, "=")
		if got, err := ParseSetting(name, text); err == nil {
			t.Errorf("ParseSetting(%s, %q) = %q, want an error", name, text, got)
		}
	}
}

// Whatever ParseSetting accepts is displayed in a form that it accepts again.
func FuzzParseSetting(f *testing.F) {
	f.Add("retention.ms", "1d 12h")
	f.Add("segment.bytes", "1.5Gi")
	f.Fuzz(func(t *testing.T, name, text string) {
		value, err := ParseSetting(name, text)
		if err != nil {
			return
		}

		shown := FormatSetting(name, value)
		if again, err := ParseSetting(name, shown); err != nil || FormatSetting(name, again) != shown {
			t.Errorf("ParseSetting(%q, %q) = %q, %v, want the equivalent of %q", name, shown, again, err, value)
		}
	})
}
