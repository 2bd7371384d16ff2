package units

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Unlimited is the value that removes a limit.
const Unlimited = "unlimited"

func isUnlimited(s string) bool { return strings.EqualFold(strings.TrimSpace(s), Unlimited) }

// ParseRetentionTime parses a retention time in whole milliseconds. It returns 0 for Unlimited. It
// rejects a literal 0, which a user could mistake for "keep nothing".
func ParseRetentionTime(s string) (time.Duration, error) {
	if isUnlimited(s) {
		return 0, nil
	}

	d, err := ParseDuration(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w, or %s", err, Unlimited)
	case d < time.Millisecond || d%time.Millisecond != 0:
		return 0, errors.New(
			"the retention time must be " + Unlimited + " or a duration of at least 1ms, in whole milliseconds")
	}

	return d, nil
}

// ParseSizeLimit parses a size in bytes. It returns 0 for Unlimited and rejects a literal 0.
func ParseSizeLimit(s string) (int64, error) {
	if isUnlimited(s) {
		return 0, nil
	}

	n, err := ParseSize(s)
	if err != nil {
		return 0, fmt.Errorf("%w, or %s", err, Unlimited)
	}
	return n, nil
}
