package flagvalue

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

// FuzzParsePosition checks the parsing of "mrctl read --from" and "--to". A value must either parse
// to the expected position or fail with an error that names the flag.
func FuzzParsePosition(f *testing.F) {
	for _, s := range []string{
		"start", "end", "0", "7", "-1", "+5", "007", "9223372036854775807", "9223372036854775808",
		"@2026-01-31T12:00:00Z", "@2026-01-31T12:00:00.5+02:00",
		"@9999-12-31T23:59:59Z", "@0000-01-01T00:00:00Z", "@", "@2026-01-31", "", "START", "earliest",
		"Latest", "0x1", "1e3",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		from, errFrom := ParsePosition("--from", s)
		to, errTo := ParseEndPosition(s)
		n, errNumber := strconv.ParseInt(s, 10, 64)
		at, errTime := time.Parse(time.RFC3339, strings.TrimPrefix(s, "@"))

		switch word := strings.ToLower(strings.TrimSpace(s)); {
		case word == "start" || word == "earliest":
			checkPosition(t, s, from, errFrom, client.Start())
			if errTo == nil {
				t.Errorf("ParseEndPosition(%q) accepted the log start, want an error", s)
			}
		case word == "end" || word == "latest":
			checkPosition(t, s, from, errFrom, client.End())
			checkPosition(t, s, to, errTo, client.End())
		case errNumber == nil && n >= 0:
			checkPosition(t, s, from, errFrom, client.Offset(n))
			checkPosition(t, s, to, errTo, client.Offset(n))
		case strings.HasPrefix(s, "@") && errTime == nil:
			checkPosition(t, s, from, errFrom, client.Time(at))
			if errTo == nil {
				t.Errorf("ParseEndPosition(%q) accepted a timestamp, want an error", s)
			}
		case errFrom == nil:
			// The remaining values that --from accepts are durations and times in other formats.
			// --to must reject them.
			if errTo == nil {
				t.Errorf("ParseEndPosition(%q) accepted a duration or time, want an error", s)
			}
		case errTo == nil || !strings.Contains(errFrom.Error(), "--from") || !strings.Contains(errTo.Error(), "--to"):
			t.Errorf("parsing %q returned %v for --from and %v for --to, want errors that name each flag",
				s, errFrom, errTo)
		}
	})
}

func checkPosition(t *testing.T, s string, got client.Position, err error, want client.Position) {
	t.Helper()
	if err != nil || got != want {
		t.Errorf("parsing position %q = %+v, %v, want %+v", s, got, err, want)
	}
}

// FuzzResetTarget checks the parsing of "consumer reset --to". Only an integer with a + or - sign
// may be relative to the committed offset. Every other value must mean the same as it does for
// "read --from".
func FuzzResetTarget(f *testing.F) {
	for _, s := range []string{
		"+5", "-5", " +5\r\n", "+0", "-0", "5", "+", "+-5", "+ 5", "@+5", "+15m", "-15m", "", " Earliest",
		"+9223372036854775808", "-9223372036854775808",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		target, err := ParseResetTarget(s)
		s = strings.TrimSpace(s)
		n, errNumber := strconv.ParseInt(s, 10, 64)
		_, errPosition := ParsePosition("--to", s)

		switch {
		case errNumber == nil && strings.ContainsAny(s, "+-"):
			if err != nil || target != (ResetTarget{OffsetOrDelta: n, IsRelative: true}) {
				t.Errorf("ParseResetTarget(%q) = %+v, %v, want relative offset %d", s, target, err, n)
			}
		case errNumber == nil:
			want := ResetTarget{Position: client.Offset(n), OffsetOrDelta: n}
			if err != nil || target != want {
				t.Errorf("ParseResetTarget(%q) = %+v, %v, want %+v", s, target, err, want)
			}
		case target.IsRelative || (err == nil) != (errPosition == nil):
			t.Errorf("ParseResetTarget(%q) = %+v, %v, want an absolute target that fails exactly when "+
				"ParsePosition does (%v)", s, target, err, errPosition)
		}
	})
}
