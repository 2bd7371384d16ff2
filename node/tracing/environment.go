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

// otelEnvReader reads the OTEL_* environment variables as the OpenTelemetry specification requires.
// An empty or invalid value counts as unset, and an invalid value causes a warning.
//
// The SDK also reads most of the variables, but mishandles some: a negative size, for example,
// crashes the process. The values from otelEnvReader are therefore passed to the SDK explicitly.
type otelEnvReader struct{ invalidVars []error }

// readEnv returns the value of the first named variable that is set and valid.
func readEnv[T any](e *otelEnvReader, parse func(string) (T, error), names ...string) (v T, ok bool) {
	for _, name := range names {
		text := strings.TrimSpace(os.Getenv(name))
		if text == "" {
			continue
		}

		got, err := parse(text)
		if err == nil {
			return got, true
		}

		e.invalidVars = append(e.invalidVars,
			fmt.Errorf("ignoring invalid environment variable %s=%q: %w", name, text, err))
	}
	return v, false
}

// otlpEnvVarNames returns the variable names for an exporter option, in order of precedence.
func otlpEnvVarNames(option string) []string {
	return []string{"OTEL_EXPORTER_OTLP_TRACES_" + option, "OTEL_EXPORTER_OTLP_" + option}
}

// readBool reads a boolean variable. Only "true", in any letter case, is true.
func (e *otelEnvReader) readBool(names ...string) bool {
	v, _ := readEnv(e, func(s string) (bool, error) {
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

// readChoice reads an environment variable whose value must be one of choices. It returns the value
// in lowercase, or "" if the variable is unset or invalid.
func (e *otelEnvReader) readChoice(choices []string, names ...string) string {
	v, _ := readEnv(e, func(s string) (string, error) {
		s = strings.ToLower(s)
		if !slices.Contains(choices, s) {
			return "", fmt.Errorf("the value must be one of %s", strings.Join(choices, ", "))
		}
		return s, nil
	}, names...)
	return v
}

// readInt reads an integer environment variable that must be between lo and hi. It returns fallback
// if the variable is unset or invalid.
func (e *otelEnvReader) readInt(lo, hi, fallback int, names ...string) int {
	v, ok := readEnv(e, func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < lo || n > hi {
			return 0, fmt.Errorf("the value must be an integer from %d to %d", lo, hi)
		}
		return n, nil
	}, names...)
	if !ok {
		return fallback
	}
	return v
}

// readMillis reads a duration variable given in milliseconds. The default is fallback.
func (e *otelEnvReader) readMillis(fallback time.Duration, names ...string) time.Duration {
	return time.Duration(e.readInt(0, math.MaxInt32, int(fallback.Milliseconds()), names...)) * time.Millisecond
}

func parseFraction(s string) (float64, error) {
	v, err := strconv.ParseFloat(s, 64)
	if err != nil || !(v >= 0 && v <= 1) {
		return 0, errors.New("the sampling ratio must be a number from 0 to 1")
	}
	return v, nil
}
