package cluster

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewNodeCommand returns the "mrctl node" command.
func NewNodeCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node",
		Short: "List, demote, drain and remove nodes (brokers)",
		Example: cli.FormatExamples(
			"mrctl node list",
			"mrctl node drain 3",
			"mrctl node remove 3",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newNodeListCommand(o), newNodeDemoteCommand(o), newNodeDrainCommand(o), newNodeRemoveCommand(o),
		newNodeCanStopCommand(o))
	return cmd
}

func newNodeListCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the nodes with their addresses, leader counts and replica counts",
		Example: cli.FormatExamples("mrctl node list"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				st, err := c.ClusterStatus(ctx)
				if err != nil {
					return err
				}
				nodes := newClusterStatus(st).Nodes
				return o.PrintJSONOrText(cmd.OutOrStdout(), nodes, func(w io.Writer) { writeNodeTable(w, nodes) })
			})
		},
	}
}

func parseNodeID(arg string) (uint64, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return 0, cli.UsageError(fmt.Errorf("node ID must be a positive integer, not %q", arg))
	}
	return id, nil
}

type drainResult struct {
	Node            uint64 `json:"node"`
	Done            bool   `json:"done"`
	ReplicasLeft    uint32 `json:"replicas_left"`
	LeadersLeft     uint32 `json:"leaders_left"`
	IsMetadataVoter bool   `json:"votes"`
	Canceled        bool   `json:"canceled"`
}

func newNodeDrainCommand(o *cli.Options) *cobra.Command {
	var cancel bool
	cmd := &cobra.Command{
		Use:   "drain ID [--cancel]",
		Short: "Move all partition leaders and replicas off a node",
		Long: `Move all partition leaders and then all replicas off a node, and wait until the node is
empty.

If you interrupt the command, the drain continues in the cluster; rerun the command to
watch the progress. --cancel stops the drain, but does not move back the replicas that
have already moved.`,
		Example: cli.FormatExamples(
			"mrctl node drain 3",
			"mrctl node drain 3 --cancel",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseNodeID(args[0])
			if err != nil {
				return err
			}

			var resp *multiraftv1.DrainNodeResponse
			err = o.PollUntilDone(cmd, fmt.Sprintf("node %d", id),
				func(ctx context.Context, c *client.Client) (string, bool, error) {
					var err error
					resp, err = c.DrainNode(ctx, id, cancel)
					if err != nil {
						return "", false, err
					}
					return formatDrainProgress(resp, cancel), resp.GetDone() || cancel, nil
				})
			if err != nil {
				return err
			}

			d := drainResult{id, resp.GetDone(), resp.GetReplicasLeft(), resp.GetLeadersLeft(), resp.GetVotes(), cancel}
			return o.PrintJSONOrText(cmd.OutOrStdout(), d, func(w io.Writer) {
				status := "DRAINED"
				if cancel {
					status = "IN USE"
				}
				fmt.Fprintf(w, "NODE\tSTATUS\tREPLICAS\tLEADERS\n%d\t%s\t%d\t%d\n", id, status,
					d.ReplicasLeft, d.LeadersLeft)
			})
		},
	}

	cmd.Flags().BoolVar(&cancel, "cancel", false, "stop the drain and let the node accept replicas again")
	return cmd
}

func formatDrainProgress(r *multiraftv1.DrainNodeResponse, cancel bool) string {
	switch {
	case cancel:
		return "drain canceled; the node accepts replicas again"
	case r.GetDone():
		return "drained; no replicas or leaders remain on the node"
	}

	s := fmt.Sprintf("%d replicas and %d leaders left to move off the node", r.GetReplicasLeft(), r.GetLeadersLeft())
	if r.GetVotes() {
		s += ", and the node is still a voter in the metadata Raft group"
	}
	if r.GetStuck() != "" {
		s += "; " + r.GetStuck() + "; try: " + r.GetTry()
	}
	return s + cli.FormatCopyProgress(r.GetCopied())
}

func newNodeRemoveCommand(o *cli.Options) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "remove ID [--force]",
		Short: "Permanently remove a node from the cluster",
		Long: `Permanently remove a node from the cluster.

Before you remove a node, drain it with "mrctl node drain". Removal fails while the node
still hosts replicas or is a voter in the Raft group that stores the cluster metadata.
If the node is permanently lost and cannot be drained, use --force.`,
		Example: cli.FormatExamples(
			"mrctl node remove 3",
			"mrctl node remove 3 --force",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseNodeID(args[0])
			if err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.RemoveNode(ctx, id, force); err != nil {
					return err
				}

				v := struct {
					Node    uint64 `json:"node"`
					Removed bool   `json:"removed"`
				}{id, true}
				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					fmt.Fprintf(w, "NODE\tSTATUS\n%d\tREMOVED\n", id)
				})
			})
		},
	}

	cmd.Flags().BoolVar(&force, "force", false, "remove a permanently lost node even though it still has replicas")
	return cmd
}

type nodeCanStopResult struct {
	Node            uint64                `json:"node,omitempty"`
	Rack            string                `json:"rack,omitempty"`
	CanStop         bool                  `json:"can_stop"`
	BlockingReasons []output.HealthReason `json:"reasons"`
	Problems        []output.HealthReason `json:"problems,omitempty"`
	Notes           []output.HealthReason `json:"notes,omitempty"`
}

func newNodeCanStopCommand(o *cli.Options) *cobra.Command {
	var rack string
	cmd := &cobra.Command{
		Use:   "can-stop [ID | --rack NAME]",
		Short: "Check whether a node or rack can be stopped safely; exit with code 10 if not",
		Long: `Check whether every Raft group would stay available if the node, or all nodes of the
rack, stopped now. If a Raft group would become unavailable, print the reasons and exit
with code 10.`,
		Example: cli.FormatExamples(
			"mrctl node can-stop 2",
			"mrctl node can-stop --rack eu-1a",
		),
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			v := nodeCanStopResult{Rack: rack}
			switch {
			case len(args) == 1 && !cmd.Flags().Changed("rack"):
				v.Node, err = parseNodeID(args[0])
				if err != nil {
					return err
				}
			case len(args) > 0 || rack == "":
				return cli.UsageError(fmt.Errorf("%s needs ID or --rack NAME, and checks only one node or rack",
					cmd.CommandPath()))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := v.queryCluster(ctx, c); err != nil {
					return err
				}
				if err := o.PrintJSONOrText(cmd.OutOrStdout(), v, v.writeText); err != nil {
					return err
				}
				if !v.CanStop {
					return cli.ErrCheckFailed
				}
				return nil
			})
		},
	}

	cmd.Flags().StringVar(&rack, "rack", "", "check all nodes of the rack with this `name` instead of one node")
	return cmd
}

// queryCluster asks the cluster whether the rack v.Rack can be stopped safely, and stores the
// result in v. If v.Rack is empty, it asks about the node v.Node.
func (v *nodeCanStopResult) queryCluster(ctx context.Context, c *client.Client) (err error) {
	var resp *multiraftv1.CanStopResponse
	if v.Rack != "" {
		resp, err = c.CanStopRack(ctx, v.Rack)
	} else {
		resp, err = c.CanStop(ctx, v.Node)
	}

	v.CanStop = resp.GetCanStop()
	v.BlockingReasons = output.ConvertHealthReasons(resp.GetReasons())
	v.Problems = output.ConvertHealthReasons(resp.GetProblems())
	v.Notes = output.ConvertHealthReasons(resp.GetNotes())
	return err
}

func (v *nodeCanStopResult) writeText(w io.Writer) {
	fmt.Fprintf(w, "Can stop:\t%t\n", v.CanStop)
	output.WriteHealthReasons(w, v.Problems)
	if len(v.Notes) > 0 {
		fmt.Fprintln(w, "\nNotes:")
		output.WriteHealthReasons(w, v.Notes)
	}
}
