package cluster

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/units"
)

func newUndeletePeriodCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "keep-deleted DURATION",
		Short: "Set how long a deleted topic is kept so that it can be undeleted",
		Long: `Set how long a deleted topic is kept so that it can be undeleted. The setting applies to
the whole cluster, and the default is 24h. With 0, every topic deletion is permanent.

DURATION also applies to topics that are already deleted: any topic deleted more than
DURATION ago is purged immediately.`,
		Example: cli.FormatExamples(
			"mrctl cluster keep-deleted 72h",
			"mrctl cluster keep-deleted 0",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			keep, err := units.ParseDuration(args[0])
			if err != nil || keep < 0 || keep%time.Millisecond != 0 {
				return cli.UsageError(fmt.Errorf(
					"invalid duration %q: want a value such as 24h, "+
						"90m or 0 that is a whole number of milliseconds", args[0]))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.KeepDeletedTopics(ctx, keep); err != nil {
					return err
				}

				v := struct {
					KeepMs int64 `json:"keep_ms"`
				}{keep.Milliseconds()}
				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					if keep == 0 {
						fmt.Fprintln(w, "Topic deletion is now permanent: deleted topics cannot be undeleted.")
						return
					}
					fmt.Fprintf(w, "Deleted topics can be undeleted for %s.\n", flagvalue.FormatRetentionTime(v.KeepMs))
				})
			})
		},
	}
}
