package settings

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// TrimValue removes the characters that Kafka ignores around a value: spaces and ASCII control
// characters.
func TrimValue(v string) string {
	return strings.TrimFunc(v, func(r rune) bool { return r <= ' ' })
}

// SplitList returns the trimmed items of a value of type List.
func SplitList(v string) []string {
	v = TrimValue(v)
	if v == "" {
		return nil
	}

	items := strings.Split(v, ",")
	for i := range items {
		items[i] = TrimValue(items[i])
	}
	return items
}

// normalize parses v as a value of type t, and returns it in the form that Kafka reports. For
// example, " +05" becomes "5" and "TRUE" becomes "true". Strings are case-sensitive.
func (t ValueType) normalize(v string) (string, error) {
	v = TrimValue(v)
	switch t {
	case Boolean:
		v = strings.ToLower(v)
		if v != "true" && v != "false" {
			return "", errors.New("the value must be true or false")
		}
	case Int:
		return normalizeInteger(v, 32)
	case Long:
		return normalizeInteger(v, 64)
	case Double:
		return normalizeDouble(v)
	case List:
		return strings.Join(SplitList(v), ","), nil
	}
	return v, nil
}

func normalizeInteger(v string, bits int) (string, error) {
	n, err := strconv.ParseInt(v, 10, bits)
	if err != nil {
		return "", fmt.Errorf("the value must be a %d-bit integer", bits)
	}
	return strconv.FormatInt(n, 10), nil
}

// normalizeDouble parses and formats a finite number as Java does. For example, "1" and "1d" become
// "1.0", and "0.0001" becomes "1.0E-4".
func normalizeDouble(v string) (string, error) {
	if n := len(v) - 1; n > 0 && strings.ContainsAny(v[n:], "dDfF") {
		v = v[:n]
	}

	f, err := strconv.ParseFloat(v, 64)
	if err != nil || math.IsNaN(f) || math.IsInf(f, 0) {
		return "", errors.New("the value must be a number")
	}

	format := byte('E')
	if size := math.Abs(f); size == 0 || size >= 1e-3 && size < 1e7 {
		format = 'f'
	}

	digits, exponent, hasExponent := strings.Cut(strconv.FormatFloat(f, format, -1, 64), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if !hasExponent {
		return digits, nil
	}
	return digits + "E" + strconv.FormatInt(parseIntOrMinInt64(exponent), 10), nil
}

// deduplicateList removes duplicates from a comma-separated list. It keeps the first occurrence of
// each item.
func deduplicateList(list string) string {
	var distinct []string
	for _, item := range SplitList(list) {
		if !slices.Contains(distinct, item) {
			distinct = append(distinct, item)
		}
	}
	return strings.Join(distinct, ",")
}

// valueCheck validates a normalized value. The error describes the values that are allowed.
type valueCheck func(t TopicProperties, value string) error

func checkOneOf(values ...string) valueCheck {
	return func(_ TopicProperties, v string) error {
		if !slices.Contains(values, v) {
			return fmt.Errorf("the value must be one of %s", strings.Join(values, ", "))
		}
		return nil
	}
}

func checkAtLeast(minimum int64) valueCheck {
	return func(_ TopicProperties, v string) error {
		if parseIntOrMinInt64(v) < minimum {
			return fmt.Errorf("the value must be at least %d", minimum)
		}
		return nil
	}
}

func checkRange(minimum, maximum int64) valueCheck {
	return func(_ TopicProperties, v string) error {
		if n := parseIntOrMinInt64(v); n < minimum || n > maximum {
			return fmt.Errorf("the value must be from %d to %d", minimum, maximum)
		}
		return nil
	}
}

func checkCleanupPolicy(_ TopicProperties, v string) error {
	for _, item := range SplitList(v) {
		if item != metadata.CompactPolicy && item != metadata.DeletePolicy {
			return fmt.Errorf("each item must be %s or %s", metadata.CompactPolicy, metadata.DeletePolicy)
		}
	}
	return nil
}

func checkRatio(_ TopicProperties, v string) error {
	if f, err := strconv.ParseFloat(v, 64); err != nil || !(f >= 0 && f <= 1) {
		return errors.New("the value must be from 0 to 1")
	}
	return nil
}

func checkPattern(pattern *regexp.Regexp, description string) valueCheck {
	return func(_ TopicProperties, v string) error {
		if !pattern.MatchString(v) {
			return fmt.Errorf("the value must be %s", description)
		}
		return nil
	}
}

// parseIntOrMinInt64 parses v as an integer. It returns math.MinInt64 for invalid input.
func parseIntOrMinInt64(v string) int64 {
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		return math.MinInt64
	}
	return n
}
