package tracing

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// environment reads the OTEL_* variables as OpenTelemetry's specification has it: an empty one is not set, and so is one
// whose value is not right, of which there is a warning. The SDK reads most of them too, and gets some wrong: a negative
// size ends the process. So it is told what was read here.
type environment struct{ ignored []error }

// read returns what the first of the variables says that has a right value, if one has.
func read[T any](e *environment, parse func(string) (T, error), names ...string) (v T, ok bool) {
	for _, name := range names {
		text := strings.TrimSpace(os.Getenv(name))
		if text == "" {
			continue
		}
		got, err := parse(text)
		if err == nil {
			return got, true
		}
		e.ignored = append(e.ignored, fmt.Errorf("ignoring invalid environment variable %s=%q: %w", name, text, err))
	}
	return v, false
}

// otlp are the variables of an option of the exporter, in the order in which they count.
func otlp(option string) []string {
	return []string{"OTEL_EXPORTER_OTLP_TRACES_" + option, "OTEL_EXPORTER_OTLP_" + option}
}

// truth is whether a variable says true, which nothing else means.
func (e *environment) truth(names ...string) bool {
	v, _ := read(e, func(s string) (bool, error) {
		if strings.EqualFold(s, "true") {
			return true, nil
		}
		if strings.EqualFold(s, "false") {
			return false, nil
		}
		return false, errors.New("the value must be true or false")
	}, names...)
	return v
}

// choice is which of some words a variable says, in lower case; empty = none.
func (e *environment) choice(words []string, names ...string) string {
	v, _ := read(e, func(s string) (string, error) {
		if s = strings.ToLower(s); !slices.Contains(words, s) {
			return "", fmt.Errorf("the value must be one of %s", strings.Join(words, ", "))
		}
		return s, nil
	}, names...)
	return v
}

// number is a whole one from least to most; otherwise without one.
func (e *environment) number(least, most, otherwise int, names ...string) int {
	v, ok := read(e, func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < least || n > most {
			return 0, fmt.Errorf("the value must be an integer from %d to %d", least, most)
		}
		return n, nil
	}, names...)
	if !ok {
		return otherwise
	}
	return v
}

// millis is a time, which variables give in milliseconds.
func (e *environment) millis(otherwise time.Duration, names ...string) time.Duration {
	return time.Duration(e.number(0, math.MaxInt32, int(otherwise.Milliseconds()), names...)) * time.Millisecond
}

func parseFraction(s string) (float64, error) {
	v, err := strconv.ParseFloat(s, 64)
	if err != nil || !(v >= 0 && v <= 1) {
		return 0, errors.New("the sampling ratio must be a number from 0 to 1")
	}
	return v, nil
}
