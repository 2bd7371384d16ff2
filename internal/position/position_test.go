package position

import (
	"testing"
	"time"
)

var testNow = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)

func ago(d time.Duration) Position { return Position{Time, testNow.Add(-d).UnixMilli()} }

func TestParse(t *testing.T) {
	east := time.FixedZone("", 3600)
	for _, test := range []struct {
		text string
		zone *time.Location
		want Position // the zero value stands for an error
	}{
		{"Earliest", nil, Position{Kind: Start}},
		{" end\r\n", nil, Position{Kind: End}},
		{"017", nil, Position{Offset, 17}},
		{"+5", nil, Position{Signed, 5}},
		{"-100", nil, Position{Signed, -100}},
		{"15m", nil, ago(15 * time.Minute)},
		{"@1d", nil, ago(24 * time.Hour)},
		{"@2026-01-31T12:00:00Z", east, ago(0)},
		{"2026-01-31 12:00", time.UTC, ago(0)},
		{"2026-01-31 12:00", east, ago(time.Hour)},
		{"2026-01-31 14:00 GMT+2", nil, ago(0)},
		{"2026-01-31 07:00:00 gmt-5", east, ago(0)},
		{"2026-01-31 13:00 CET", time.FixedZone("CET", 3600), ago(0)},
		{"2026-01-31 14:00 +02:00", nil, ago(0)},
		{"2026-01-31 14:00:00 +0200", nil, ago(0)},
		{"2026-01-31 12:00:00 Z", east, ago(0)},
		{"2026-01-31 13:00 CET", nil, Position{}},
		{"2026-01-31 12:00", nil, Position{}},
		{"@1769860800", east, Position{}},
		{"@0", east, Position{}},
		{"9223372036854775808", east, Position{}},
		{"tomorrow", east, Position{}},
		{"", east, Position{}},
	} {
		got, err := Parse(test.text, testNow, test.zone)
		if got != test.want || (err != nil) != (test.want == Position{}) {
			t.Errorf("Parse(%q, %v) = %+v, %v, want %+v", test.text, test.zone, got, err, test.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{"", "@", "+", "-0", "15m", "2026-01-31 12:00", "9223372036854775808"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		p, err := Parse(s, testNow, time.UTC)
		if (err != nil) != (p.Kind == None) || p.Kind == Offset && p.Value < 0 {
			t.Errorf("Parse(%q) = %+v, %v, want a valid position or an error", s, p, err)
		}
	})
}
