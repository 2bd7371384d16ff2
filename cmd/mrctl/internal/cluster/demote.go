package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

type demoteResult struct {
	Node    uint64 `json:"node"`
	Demoted bool   `json:"demoted"`
}

func (r demoteResult) writeText(w io.Writer) {
	if r.Demoted {
		fmt.Fprintf(w, "Node %d is demoted, and is transferring its leaderships. To watch: mrctl node list\n", r.Node)
	} else {
		fmt.Fprintf(w, "Node %d is not demoted, and gets its share of the leaderships.\n", r.Node)
	}
}

func newNodeDemoteCommand(o *cli.Options) *cobra.Command {
	var cancel bool
	cmd := &cobra.Command{
		Use:   "demote ID [--cancel]",
		Short: "Move the leaderships off a node, and keep its replicas",
		Long: `Move the leaderships off a node until you cancel the demotion, also across restarts. The
node keeps its replicas, and still leads a partition that no other node can lead.

At most a minority of the nodes can be demoted. --cancel also ends the automatic
demotion of a slow node.`,
		Example: cli.FormatExamples(
			"mrctl node demote 3",
			"mrctl node demote 3 --cancel",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseNodeID(args[0])
			if err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.DemoteNode(ctx, id, cancel); err != nil {
					return err
				}
				result := demoteResult{id, !cancel}
				return o.PrintJSONOrText(cmd.OutOrStdout(), result, result.writeText)
			})
		},
	}

	cmd.Flags().BoolVar(&cancel, "cancel", false, "end the demotion, and let the node lead again")
	return cmd
}
