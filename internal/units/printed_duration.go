package units

import (
	"regexp"
	"strconv"
	"strings"
)

// With nine digits per number, the sum of the milliseconds cannot overflow. Both patterns capture days,
// hours, minutes, seconds and the fraction of a second.
var (
	isoDurationPattern = regexp.MustCompile(
		`^p(?:(\d{1,9})d)?(?:t(?:(\d{1,9})h)?(?:(\d{1,9})m)?(?:(\d{1,9})(?:[.,](\d{0,9}))?s)?)?$`)
	clockDurationPattern = regexp.MustCompile(`^(?:(\d{1,9}) days?, )?(\d{1,2}):([0-5]\d):([0-5]\d)(?:\.(\d{1,9}))?$`)
)

// ParseISOMillis parses an ISO 8601 duration such as PT10M or P1DT2H, in any letter case. Like Java's
// Duration, it has no weeks, months or years.
func ParseISOMillis(s string) (millis int64, ok bool) {
	s = strings.ToLower(s)
	if strings.HasSuffix(s, "p") || strings.HasSuffix(s, "t") {
		return 0, false
	}
	return sumMatchedMillis(isoDurationPattern.FindStringSubmatch(s))
}

// ParsePrintedMillis parses a duration as a standard library prints it: Go's 10m0s, the PT10M of Java and
// JavaScript, or Python's 0:10:00 and "1 day, 0:00:00". It also accepts all forms of ParseDuration.
func ParsePrintedMillis(s string) (millis int64, ok bool) {
	if d, err := ParseDuration(s); err == nil {
		return d.Milliseconds(), true
	}

	s = strings.ToLower(s)
	rest, isNegative := strings.CutPrefix(s, "-")
	if match := clockDurationPattern.FindStringSubmatch(rest); match != nil {
		millis, ok = sumMatchedMillis(match)
		if !isNegative {
			return millis, ok
		}

		// Python prints minus ten minutes as "-1 day, 23:50:00".
		match[1] = ""
		withinDay, _ := sumMatchedMillis(match)
		return 2*withinDay - millis, ok && millis > withinDay
	}

	// Java repeats the sign for each field, as in PT-1H-30M.
	if strings.HasPrefix(s, "pt-") {
		rest, isNegative = strings.ReplaceAll(s, "-", ""), true
	}
	millis, ok = ParseISOMillis(rest)
	if isNegative {
		millis = -millis
	}
	return millis, ok
}

func sumMatchedMillis(match []string) (total int64, ok bool) {
	if match == nil {
		return 0, false
	}

	fields := []string{match[1], match[2], match[3], match[4], (match[5] + "000")[:3]}
	for i, unitMillis := range []int64{day.Milliseconds(), 3_600_000, 60_000, 1000, 1} {
		n, err := strconv.ParseInt("0"+fields[i], 10, 64)
		if err != nil {
			return 0, false
		}
		total += n * unitMillis
	}
	return total, true
}
