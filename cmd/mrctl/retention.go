package main

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// unlimited is how a limit is taken away.
const unlimited = "unlimited"

// retentionFlags are --retention and --retention-bytes.
type retentionFlags struct{ age, bytes string }

func (f *retentionFlags) bind(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.age, "retention", unlimited, "how long to keep records: a `duration` such as 7d or 90m, or "+unlimited)
	cmd.Flags().StringVar(&f.bytes, "retention-bytes", unlimited, "how much data to keep per partition: a `size` such as 10GiB or 512MiB, or "+unlimited)
}

// values reads both flags.
func (f *retentionFlags) values() (age time.Duration, bytes int64, err error) {
	age, errAge := parseAge(f.age)
	bytes, errBytes := parseSize(f.bytes)
	if errAge != nil {
		errAge = fmt.Errorf("invalid --retention %q: %w", f.age, errAge)
	}
	if errBytes != nil {
		errBytes = fmt.Errorf("invalid --retention-bytes %q: %w", f.bytes, errBytes)
	}
	if err := errors.Join(errAge, errBytes); err != nil {
		return 0, 0, usage(err)
	}
	return age, bytes, nil
}

// parseAge reads a duration of whole milliseconds; 0 stands for unlimited and can't be typed: it looks like "keep
// nothing".
func parseAge(s string) (time.Duration, error) {
	if strings.EqualFold(s, unlimited) {
		return 0, nil
	}
	d, err := cliutil.Duration(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w, or %s", err, unlimited)
	case d < time.Millisecond || d%time.Millisecond != 0:
		return 0, errors.New("the retention time must be " + unlimited + " or a duration of at least 1ms, in whole milliseconds")
	}
	return d, nil
}

// parseSize reads a number of bytes; 0 as in parseAge.
func parseSize(s string) (int64, error) {
	if strings.EqualFold(s, unlimited) {
		return 0, nil
	}
	n, err := cliutil.Size(s)
	if err != nil {
		return 0, fmt.Errorf("%w, or %s", err, unlimited)
	}
	return n, nil
}

// ageText and sizeText write what the flags read.
func ageText(millis int64) string {
	if millis == 0 {
		return unlimited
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

func sizeText(bytes int64) string {
	switch {
	case bytes == 0:
		return unlimited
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
