package flagvalue

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// Unlimited is how a limit is taken away.
const Unlimited = "unlimited"

// ParseAge reads a duration of whole milliseconds; 0 stands for unlimited and can't be typed: it looks like "keep
// nothing".
func ParseAge(s string) (time.Duration, error) {
	if strings.EqualFold(s, Unlimited) {
		return 0, nil
	}
	d, err := cliutil.Duration(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w, or %s", err, Unlimited)
	case d < time.Millisecond || d%time.Millisecond != 0:
		return 0, errors.New("the retention time must be " + Unlimited + " or a duration of at least 1ms, in whole milliseconds")
	}
	return d, nil
}

// ParseSize reads a number of bytes; 0 as in ParseAge.
func ParseSize(s string) (int64, error) {
	if strings.EqualFold(s, Unlimited) {
		return 0, nil
	}
	n, err := cliutil.Size(s)
	if err != nil {
		return 0, fmt.Errorf("%w, or %s", err, Unlimited)
	}
	return n, nil
}

// AgeText formats a retention time so that ParseAge accepts it.
func AgeText(millis int64) string {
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

// SizeText formats a size so that ParseSize accepts it.
func SizeText(bytes int64) string {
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
