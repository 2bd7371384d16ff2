package flagvalue

import (
	"errors"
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
