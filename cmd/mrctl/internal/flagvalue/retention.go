package flagvalue

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/units"
)

// Unlimited is the flag value that removes a limit.
const Unlimited = units.Unlimited

// ParseRetentionTime parses a retention time, or returns 0 for Unlimited.
func ParseRetentionTime(s string) (time.Duration, error) { return units.ParseRetentionTime(s) }

// ParseSize parses a size in bytes, or returns 0 for Unlimited.
func ParseSize(s string) (int64, error) { return units.ParseSizeLimit(s) }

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
	if bytes == 0 {
		return Unlimited
	}
	return units.FormatSizeAsWord(bytes)
}
