package flagvalue

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/accessspec"
)

// ParseQuotaKey parses the name of a limit, in any letter case, and with hyphens or dots for underscores.
func ParseQuotaKey(name string) (accessspec.Key, error) {
	return accessspec.ParseQuotaKey(strings.NewReplacer("-", "_", ".",
		"_").Replace(strings.ToLower(strings.TrimSpace(name))))
}

// ParseQuotaLimit parses a limit such as "10MB/s", "50%" or "unlimited".
func ParseQuotaLimit(k accessspec.Key, text string) (limit float64, err error) {
	text = strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), "/s"))
	if strings.EqualFold(text, Unlimited) {
		return accessspec.Unlimited, nil
	}
	if k == accessspec.RequestPercentage {
		text = strings.TrimSpace(strings.TrimSuffix(text, "%"))
	}

	limit, err = strconv.ParseFloat(text, 64)
	if err != nil && k.IsByteRate() {
		var bytes int64
		bytes, err = ParseSize(text)
		limit = float64(bytes)
	} else if err != nil {
		err = errors.New("expected a number such as 50 or 0.5, or " + Unlimited)
	}

	if err != nil {
		return 0, err
	}
	return limit, k.Validate(limit)
}

// FormatQuotaLimit formats a limit so that ParseQuotaLimit accepts the result.
func FormatQuotaLimit(k accessspec.Key, limit float64) string {
	switch {
	case limit >= accessspec.Unlimited:
		return Unlimited
	case k.IsByteRate():
		return FormatRate(uint64(limit))
	case k == accessspec.RequestPercentage:
		return strconv.FormatFloat(limit, 'f', -1, 64) + "%"
	}
	return strconv.FormatFloat(limit, 'f', -1, 64) + "/s"
}

// rateUnits lists the units for printing a rate. They are powers of 1000, as is usual for network
// throughput.
var rateUnits = []struct {
	suffix string
	factor uint64
}{{"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}}

// FormatRate formats bytes per second, where 0 is unlimited.
func FormatRate(bytesPerSecond uint64) string {
	if bytesPerSecond == 0 {
		return Unlimited
	}

	for _, u := range rateUnits {
		if bytesPerSecond%u.factor == 0 {
			return strconv.FormatUint(bytesPerSecond/u.factor, 10) + u.suffix + "/s"
		}
	}
	return FormatSize(int64(min(bytesPerSecond, math.MaxInt64))) + "/s"
}
