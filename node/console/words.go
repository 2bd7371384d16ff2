package console

import (
	"fmt"
	"html/template"
	"net/url"
	"reflect"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// words are what the pages say things with.
var words = template.FuncMap{
	"number": number, "count": count, "bytes": size, "rate": rate, "ago": ago, "because": because, "lasts": lasts, "clock": clock, "commands": commands,
	"query": query, "ms": func(ms int64) string { return lasts(time.Duration(ms) * time.Millisecond) }, "percent": func(share float64) string { return fmt.Sprintf("%.0f %%", 100*share) },
	"moment": moment, "upper": upper,
}

// number is a whole number with its thousands apart.
func number(n any) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return number(n) + " " + what + "s"
}

// size is a number of bytes in three digits.
func size(n any) string {
	v := reflect.ValueOf(n).Convert(reflect.TypeFor[float64]()).Float()
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if v < 1000 {
			return threeDigits(v) + " " + unit
		}
		v /= 1024
	}
	return threeDigits(v) + " TiB"
}

func threeDigits(v float64) string {
	if v >= 10 || v == float64(int(v)) {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.1f", v)
}

// rate is records/s; below 0 it is not known yet.
func rate(v float64) string {
	switch {
	case v < 0:
		return "–"
	case v > 0 && v < 0.1:
		return "< 0.1"
	case v < 1000:
		return threeDigits(v)
	}
	return number(int(v))
}

// lasts is a duration in its largest unit or two.
func lasts(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return number(int(d.Hours()/24)) + " days"
}

func ago(d time.Duration) string { return lasts(d) + " ago" }

func clock(t time.Time) string { return t.UTC().Format("15:04:05") }

// moment is when a record was stored, or said to be.
func moment(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02 15:04:05.000")
}

// piece is a part of a sentence; Code is something to type.
type piece struct{ Text, Code string }

var command = regexp.MustCompile(`\b(?:mrctl|multiraftd) (?:--?)?[a-z].*?(?:\. |; |, then |, or |$)`)

// commands finds in a sentence what is to be typed.
func commands(sentence string) (all []piece) {
	rest := 0
	for _, at := range command.FindAllStringIndex(sentence, -1) {
		typed := sentence[at[0]:at[1]]
		for _, end := range []string{". ", "; ", ", then ", ", or "} {
			typed = strings.TrimSuffix(typed, end)
		}
		all = append(all, piece{Text: sentence[rest:at[0]]}, piece{Code: typed})
		rest = at[0] + len(typed)
	}
	return append(all, piece{Text: sentence[rest:]})
}

// upper begins a sentence, unless it begins with something to type.
func upper(s string) string {
	if s == "" || command.MatchString(s) && command.FindStringIndex(s)[0] == 0 {
		return s
	}
	first, n := utf8.DecodeRuneInString(s)
	return string(unicode.ToUpper(first)) + s[n:]
}

// query makes a link's parameters of names and values.
func query(pairs ...any) template.URL {
	v := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if value := fmt.Sprint(pairs[i+1]); value != "" {
			v.Set(fmt.Sprint(pairs[i]), value)
		}
	}
	return template.URL(v.Encode())
}
