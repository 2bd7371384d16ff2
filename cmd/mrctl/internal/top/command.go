package top

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	refreshInterval = 2 * time.Second
	clearScreen     = "\x1b[H\x1b[2J"
)

// NewCommand returns the command "mrctl top".
func NewCommand(o *cli.Options) *cobra.Command {
	req := new(multiraftv1.ListClientsRequest)
	var once bool
	cmd := &cobra.Command{
		Use:   "top [--sort MEASURE] [--limit N] [--once]",
		Short: "Show the users and clients that put the most load on the cluster",
		Long: `Rank the users and client IDs by their load on all nodes, over the last 5 to 10 seconds.

TIME is the request time as a percentage of one CPU, summed over the nodes. It is what the
quota request_percentage limits on each node. THROTTLE is the longest delay by a quota.

On a terminal, the tables refresh until you press Ctrl-C.`,
		Example: cli.FormatExamples(
			"mrctl top",
			"mrctl top --sort errors --limit 5",
			"mrctl top -o json",
		),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := o.OpenClient(cmd.Context())
			if err != nil {
				return err
			}

			if once || !o.Interactive || o.OutputFormat == "json" {
				err = printRanking(cmd.Context(), o, c, req, cmd.OutOrStdout())
			} else {
				err = refresh(cmd.Context(), o, c, req, cmd.OutOrStdout())
			}
			return errors.Join(err, c.Close())
		},
	}

	cmd.Flags().StringVar(&req.Sort, "sort", "time",
		"the `measure` to rank by: time, requests, bytes, connections, errors or throttle")
	cmd.Flags().Uint32Var(&req.Limit, "limit", 10, "maximum `number` of users, and of clients; at most 1000")
	cmd.Flags().BoolVar(&once, "once", false, "print once, also on a terminal")
	return cmd
}

func printRanking(
	ctx context.Context, o *cli.Options, c *client.Client, req *multiraftv1.ListClientsRequest, out io.Writer,
) error {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	resp, err := c.ListClients(ctx, req)
	if err != nil {
		return err
	}
	r := newRanking(resp)
	return o.PrintJSONOrText(out, r, r.writeText)
}

// refresh prints the ranking until ctx ends.
func refresh(
	ctx context.Context, o *cli.Options, c *client.Client, req *multiraftv1.ListClientsRequest, out io.Writer,
) error {
	for {
		var screen bytes.Buffer
		err := printRanking(ctx, o, c, req, &screen)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		if _, err := fmt.Fprintf(out, "%s%s", clearScreen, &screen); err != nil {
			return err
		}
		async.Sleep(ctx, refreshInterval)
	}
}
