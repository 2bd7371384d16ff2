package flagvalue

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// Unlimited is the flag value that removes a limit.
const Unlimited = "unlimited"

// ParseRetentionTime parses a retention time in whole milliseconds. It returns 0 for Unlimited. It
// rejects a literal 0, which a user could mistake for "keep nothing".
func ParseRetentionTime(s string) (time.Duration, error) {
	if strings.EqualFold(s, Unlimited) {
		return 0, nil
	}

	d, err := cliutil.ParseDuration(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w, or %s", err, Unlimited)
	case d < time.Millisecond || d%time.Millisecond != 0:
		return 0, errors.New(
			"the retention time must be " + Unlimited + " or a duration of at least 1ms, in whole milliseconds")
	}

	return d, nil
}

// ParseSize parses a size in bytes. It returns 0 for "unlimited" and rejects a literal 0.
func ParseSize(s string) (int64, error) {
	if strings.EqualFold(s, Unlimited) {
		return 0, nil
	}
	n, err := cliutil.ParseSize(s)
	if err != nil {
		return 0, fmt.Errorf("%w, or %s", err, Unlimited)
	}
	return n, nil
}

// FormatRetentionTime formats a retention time so that ParseRetentionTime accepts it.
func FormatRetentionTime(millis int64) string {
	if millis == 0 {
		return Unlimited
	}
	if millis > math.MaxInt64/int64(time.Millisecond) {
		return fmt.Sprintf("%dms", millis)
	}

	s := (time.Duration(millis) * time.Millisecond).String()
	if t, ok := strings.CutSuffix(s, "m0s"); ok {
		s = t + "m"
	}
	if t, ok := strings.CutSuffix(s, "h0m"); ok {
		s = t + "h"
	}
	return s
}

// FormatSize formats a size so that ParseSize accepts it.
func FormatSize(bytes int64) string {
	switch {
	case bytes == 0:
		return Unlimited
	case bytes%(1<<30) == 0:
		return fmt.Sprintf("%dGiB", bytes>>30)
	case bytes%(1<<20) == 0:
		return fmt.Sprintf("%dMiB", bytes>>20)
	case bytes%(1<<10) == 0:
		return fmt.Sprintf("%dKiB", bytes>>10)
	default:
		return fmt.Sprintf("%d", bytes)
	}
}
