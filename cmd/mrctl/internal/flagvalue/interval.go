package flagvalue

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// ParseInterval parses a duration of at least one second, such as the value of --every.
func ParseInterval(s string) (time.Duration, error) {
	d, err := cliutil.ParseDuration(s)
	if err != nil || d < time.Second {
		return 0, errors.New("the value must be a duration of at least 1s, such as 30m, 1h or 1d")
	}
	return d, nil
}
