package console

import (
	"crypto/rand"
	"fmt"
	"html/template"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/internal/units"
)

// templateFuncs holds the formatting functions of the page templates.
var templateFuncs = template.FuncMap{
	"number":   formatNumber,
	"count":    pluralize[int],
	"count64":  pluralize[int64],
	"bytes":    formatBytes,
	"rate":     formatRate,
	"ago":      formatAge,
	"because":  describeLagCause,
	"lasts":    units.FormatRoundedDuration,
	"clock":    formatTimeOfDay,
	"commands": splitTextAndCommands,
	"query":    encodeQuery,
	"ms":       func(ms int64) string { return units.FormatRoundedDuration(time.Duration(ms) * time.Millisecond) },
	"percent":  func(share float64) string { return fmt.Sprintf("%.0f %%", 100*share) },
	"moment":   formatTimestamp,
	"second":   formatTimestampToSecond,
	"message":  errorMessage,
	"setting":  units.FormatSetting,
	"upper":    capitalize,
	"json":     colorJSON,
	"join":     strings.Join,

	"formID":      rand.Text,
	"groups":      accessspec.FormatGroups,
	"rounded":     units.FormatRounded,
	"roundedSize": units.FormatRoundedSize,
	"since":       formatTimeSince,
}

// formatNumber formats an integer with thousands separators.
func formatNumber(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func pluralize[N int | int64](n N, what string) string {
	return formatNumber(n) + " " + units.Plural(n, what)
}

// formatBytes formats a byte count with a binary unit and at most three digits.
func formatBytes(n any) string {
	return units.FormatRoundedSize(reflect.ValueOf(n).Convert(reflect.TypeFor[float64]()).Float())
}

// formatRate formats records per second. A negative rate means unknown.
func formatRate(v float64) string {
	switch {
	case v < 0:
		return "–"
	case v > 0 && v < 0.1:
		return "< 0.1"
	case v < 1000:
		return units.FormatRounded(v)
	}
	return formatNumber(int(v))
}

func formatAge(d time.Duration) string { return units.FormatRoundedDuration(d) + " ago" }

// formatTimeSince formats the age of a time in Unix milliseconds, which another node's clock may have taken.
func formatTimeSince(millis int64) string {
	return formatAge(max(time.Second, time.Since(time.UnixMilli(millis))))
}

func formatTimeOfDay(t time.Time) string { return t.UTC().Format("15:04:05") }

// formatTimestamp formats a record timestamp (Unix milliseconds) in UTC.
func formatTimestamp(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02 15:04:05.000")
}

// formatTimestampToSecond formats Unix milliseconds in UTC, truncated to the second.
func formatTimestampToSecond(millis int64) string {
	return time.UnixMilli(millis).UTC().Format(time.DateTime)
}

// textSegment is a part of a sentence: either plain text or a shell command.
type textSegment struct{ Text, Code string }

// shellCommandPattern matches an mrctl or multiraftd command inside a sentence, together with the
// punctuation that ends the command. Punctuation inside a quoted argument does not end the command.
var shellCommandPattern = regexp.MustCompile(`(?s)\b(?:mrctl|multiraftd) (?:--?)?[a-z](?:\$'(?:\\.|[^'\\])*'|'[^']*'|"(?:\\.|[^"\\])*"|\\.|.)*?(?:\. |; |, then |, or |$)`)

// splitTextAndCommands splits a sentence into plain text and mrctl or multiraftd commands.
func splitTextAndCommands(sentence string) (all []textSegment) {
	rest := 0
	for _, at := range shellCommandPattern.FindAllStringIndex(sentence, -1) {
		typed := sentence[at[0]:at[1]]
		for _, end := range []string{". ", "; ", ", then ", ", or "} {
			typed = strings.TrimSuffix(typed, end)
		}
		all = append(all, textSegment{Text: sentence[rest:at[0]]}, textSegment{Code: typed})
		rest = at[0] + len(typed)
	}
	return append(all, textSegment{Text: sentence[rest:]})
}

// leadingSettingPattern matches a sentence that starts with a topic setting, such as retention.ms.
var leadingSettingPattern = regexp.MustCompile(`^[a-z]+(\.[a-z0-9]+)+ `)

// capitalize makes the first letter of s uppercase. If s starts with a shell command or the name of
// a topic setting, it is returned unchanged.
func capitalize(s string) string {
	if s == "" || leadingSettingPattern.MatchString(s) ||
		shellCommandPattern.MatchString(s) && shellCommandPattern.FindStringIndex(s)[0] == 0 {
		return s
	}
	first, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[n:]
}

// encodeQuery builds a URL query from name and value pairs. It omits empty values.
func encodeQuery(pairs ...any) template.URL {
	v := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if value := fmt.Sprint(pairs[i+1]); value != "" {
			v.Set(fmt.Sprint(pairs[i]), value)
		}
	}
	return template.URL(v.Encode())
}
