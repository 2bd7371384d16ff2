package remote

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// NewCommand returns the command "mrctl remote".
func NewCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "remote",
		Short:   "Check and claim the bucket of tiered storage",
		Example: cli.FormatExamples("mrctl remote verify events", "mrctl remote claim"),
		Args:    cobra.NoArgs,
		RunE:    cli.RequireSubcommand,
	}

	cmd.AddCommand(newVerifyCommand(o), newClaimCommand(o))
	return cmd
}

func newClaimCommand(o *cli.Options) *cobra.Command {
	var force, move bool
	cmd := &cobra.Command{
		Use:   "claim [--force | --move]",
		Short: "Resume the deletion of objects after a conflict, or move to another location",
		Long: `Make this cluster the owner of its bucket, so that it deletes expired objects again.

A cluster stops deleting when another cluster with the same ID, such as a clone, has used
the bucket. It also stops if it is itself an outdated copy, which the bucket is ahead of.
Stop the other cluster permanently first. This cluster then replaces the other's history
in the bucket with its own, and deletes the objects that it does not need itself.

With --move, the cluster changes to the --remote-storage with which all nodes have been
restarted. It first reads the end of every retained object there, and refuses an
incomplete or outdated copy. --timeout applies to each step. The old location is not
changed. If no tiered topic is left, --force also moves.`,
		Example: cli.FormatExamples("mrctl remote claim", "mrctl remote claim --move"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if force && move {
				return cli.UsageError(errors.New("--force cannot be combined with --move"))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) (err error) {
				var result struct {
					Location string `json:"location"`
				}
				if move {
					result.Location, err = moveRemoteStorage(cmd.Context(), o, c)
				} else {
					result.Location, err = c.ClaimRemoteStorage(ctx, force)
				}
				if err != nil {
					return err
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), result, func(w io.Writer) {
					fmt.Fprintf(w, "This cluster owns %s.\n", result.Location)
				})
			})
		},
	}

	cmd.Flags().BoolVar(&force, "force", false, "claim a bucket that has lost all of the cluster's objects")
	cmd.Flags().BoolVar(&move, "move", false, "change to the nodes' new --remote-storage, if it is a complete copy")
	return cmd
}

func moveRemoteStorage(ctx context.Context, o *cli.Options, c *client.Client) (location string, err error) {
	for {
		stepCtx, cancel := context.WithTimeout(ctx, o.Timeout)
		resp, err := c.MoveRemoteStorage(stepCtx)
		cancel()
		if err != nil || !resp.GetIsChecking() {
			return resp.GetLocation(), err
		}

		fmt.Fprintf(o.Stderr, "mrctl: checked %d objects so far\n", resp.GetCheckedObjects())
	}
}
