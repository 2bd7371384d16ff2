package units

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// durationUnits maps each unit, in lowercase, to its length.
var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "millisecond": time.Millisecond, "milliseconds": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": week, "week": week, "weeks": week,
}

// ParseDuration parses everything that time.ParseDuration accepts, and also days, weeks, spaces,
// uppercase and spelled-out units, as in 7d, 2w, 1d 12h, 24 H or 7 days. A day is 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(strings.TrimSpace(s)); err == nil {
		return d, nil
	}

	d, err := sumDurationTerms(s)
	if err != nil {
		return 0, fmt.Errorf("%w; want a duration such as 7d, 12h, 1h30m or 500ms", err)
	}
	return d, nil
}

// sumDurationTerms adds up the terms of a duration such as "1d 12h".
func sumDurationTerms(s string) (sum time.Duration, err error) {
	if err := checkText(s); err != nil {
		return 0, err
	}

	for rest := strings.Join(strings.Fields(s), ""); rest != ""; {
		number, more := cutLeadingNumber(rest)
		end := strings.IndexAny(more, decimalChars)
		if end < 0 {
			end = len(more)
		}

		term, err := parseDurationTerm(number, more[:end])
		if err != nil {
			return 0, err
		}
		if term > math.MaxInt64-sum {
			return 0, errTooLarge
		}

		sum += term
		rest = more[end:]
	}

	return sum, nil
}

func parseDurationTerm(number, unit string) (time.Duration, error) {
	length, known := durationUnits[strings.ToLower(unit)]
	switch {
	case unit == "":
		return 0, fmt.Errorf("the number %s has no unit", number)
	case unit == "M":
		return 0, errors.New("ambiguous unit M: use m for minutes, or give months as days")
	case !known:
		return 0, fmt.Errorf("unknown unit %q", unit)
	}

	nanoseconds, _, err := multiplyDecimal(number, int64(length))
	return time.Duration(nanoseconds), err
}

// FormatMillis formats a number of milliseconds exactly, in the largest unit that divides it:
// "7 days", "90 minutes" or "1500 ms".
func FormatMillis(millis int64) string {
	for _, unit := range []string{"day", "hour", "minute", "second"} {
		if factor := durationUnits[unit].Milliseconds(); millis != 0 && millis%factor == 0 {
			return FormatCount(millis/factor, unit)
		}
	}
	return fmt.Sprintf("%d ms", millis)
}

// FormatRoundedDuration formats a duration in the single unit that suits its size: "45 s", "12 min",
// "3 h" or "2 days".
func FormatRoundedDuration(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d < 2*day:
		return fmt.Sprintf("%.0f h", d.Hours())
	}
	return FormatCount(int64(d/day), "day")
}
