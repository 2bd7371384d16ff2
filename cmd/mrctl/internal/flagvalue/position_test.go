package flagvalue

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/position"
)

// FuzzParsePosition checks the parsing of "mrctl consume --from" and "--to". A value must either parse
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
		from, errFrom := ParseStartPosition(s)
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
			checkPosition(t, s, to, errTo, client.Time(at))
		case errFrom == nil:
			// The remaining values that --from accepts are durations, times in other formats, and
			// numbers with white space.
			if errTo != nil || to.Kind != from.Kind {
				t.Errorf("ParseEndPosition(%q) = %+v, %v, want the kind of %+v", s, to, errTo, from)
			}
		case errTo == nil || !strings.Contains(errFrom.Error(), "--from") || !strings.Contains(errTo.Error(), "--to"):
			t.Errorf("parsing %q returned %v for --from and %v for --to, want errors that name each flag",
				s, errFrom, errTo)
		}
	})
}

func checkPosition(t *testing.T, s string, got position.Position, err error, want client.Position) {
	t.Helper()
	if err != nil || ClientPosition(got) != want {
		t.Errorf("parsing position %q = %+v, %v, want %+v", s, got, err, want)
	}
}
