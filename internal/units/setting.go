package units

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
)

// Kafka has no unit in the value of a topic setting. The end of the setting's name gives the unit.
const (
	millisSuffix = ".ms"
	bytesSuffix  = ".bytes"
)

// unlimitedSettingValue returns the number by which a Kafka topic setting expresses "no limit". ok
// is false if the setting has no such number.
func unlimitedSettingValue(name string) (value int64, ok bool) {
	switch name {
	case topicsetting.RetentionMs, topicsetting.RetentionBytes,
		topicsetting.LocalRetentionMs, topicsetting.LocalRetentionBytes:
		return -1, true
	}

	if strings.HasSuffix(name, millisSuffix) || name == topicsetting.FlushMessages {
		return math.MaxInt64, true
	}
	return 0, false
}

// ParseSetting converts a value such as "7 days", "10Gi" or "unlimited" to the integer that the
// Kafka topic setting with the given name expects. It returns an integer unchanged, and also any
// value of a setting that is not a duration or a size.
func ParseSetting(name, text string) (string, error) {
	if _, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil {
		return text, nil
	}

	n, hasUnlimited := unlimitedSettingValue(name)
	var err error
	switch {
	case hasUnlimited && isUnlimited(text):
	case strings.HasSuffix(name, millisSuffix):
		n, err = parseMillis(text)
	case strings.HasSuffix(name, bytesSuffix):
		n, err = ParseSize(text)
	default:
		return text, nil
	}

	if err != nil {
		return "", fmt.Errorf("%.80s cannot be set to %.40q: %w", name, text, err)
	}
	return strconv.FormatInt(n, 10), nil
}

func parseMillis(s string) (int64, error) {
	d, err := ParseDuration(s)
	if err == nil && (d < 0 || d%time.Millisecond != 0) {
		err = errors.New("the duration must be a whole number of milliseconds, and not negative")
	}
	return d.Milliseconds(), err
}

// FormatSetting formats the value of a Kafka topic setting for people, as in "7 days", "10 GiB" or
// "unlimited". ParseSetting converts the result to a value with the same effect.
func FormatSetting(name, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		return value
	}

	unlimited, hasUnlimited := unlimitedSettingValue(name)
	switch {
	case hasUnlimited && (n == unlimited || n == math.MaxInt64):
		return Unlimited
	case strings.HasSuffix(name, millisSuffix) && n >= 0 && n <= time.Duration(math.MaxInt64).Milliseconds():
		return FormatMillis(n)
	case strings.HasSuffix(name, bytesSuffix) && n > 0:
		return FormatSize(n)
	}
	return value
}
