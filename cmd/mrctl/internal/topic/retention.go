package topic

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
)

// retentionFlags holds the values of --retention and --retention-bytes.
type retentionFlags struct{ maxAge, maxBytes string }

func (f *retentionFlags) defineFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.maxAge, "retention", flagvalue.Unlimited,
		"how long to keep records: a `duration` such as 7d or 90m, or "+flagvalue.Unlimited)
	cmd.Flags().StringVar(&f.maxBytes, "retention-bytes", flagvalue.Unlimited,
		"how much data to keep per partition: a `size` such as 10GiB or 512MiB, or "+flagvalue.Unlimited)
}

// parse parses both flags. A result of 0 means unlimited.
func (f *retentionFlags) parse() (age time.Duration, bytes int64, err error) {
	age, errAge := flagvalue.ParseRetentionTime(f.maxAge)
	bytes, errBytes := flagvalue.ParseSize(f.maxBytes)
	if errAge != nil {
		errAge = fmt.Errorf("invalid --retention %q: %w", f.maxAge, errAge)
	}
	if errBytes != nil {
		errBytes = fmt.Errorf("invalid --retention-bytes %q: %w", f.maxBytes, errBytes)
	}
	if err := errors.Join(errAge, errBytes); err != nil {
		return 0, 0, cli.UsageError(err)
	}
	return age, bytes, nil
}
