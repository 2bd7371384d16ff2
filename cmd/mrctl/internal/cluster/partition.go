package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewPartitionCommand returns the "mrctl partition" command.
func NewPartitionCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "partition",
		Short: "Reassign replicas, transfer leadership and drop corrupt records",
		Example: cli.FormatExamples(
			"mrctl partition move orders 0 --to 2,3,4",
			"mrctl partition transfer-leader orders 0 --to 3",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newMoveCommand(o), newUnpinCommand(o), newTransferLeaderCommand(o), newDropCorruptPackCommand(o))
	return cmd
}

func parsePartition(arg string) (uint32, error) {
	p, err := strconv.ParseUint(arg, 10, 32)
	if err != nil {
		return 0, cli.UsageError(fmt.Errorf("partition must be a non-negative integer, not %q", arg))
	}
	return uint32(p), nil
}

func parseNodeIDs(list string) ([]uint64, error) {
	var nodes []uint64
	for part := range strings.SplitSeq(list, ",") {
		id, err := parseNodeID(strings.TrimSpace(part))
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, id)
	}
	return nodes, nil
}

type partitionMoveResult struct {
	Topic     string   `json:"topic"`
	Partition uint32   `json:"partition"`
	MoveID    uint64   `json:"target_id"`
	Done      bool     `json:"done"`
	Voters    []uint64 `json:"voters"`
	Learners  []uint64 `json:"learners"`
	Pinned    bool     `json:"pinned"`
	// QuorumCriticalRack, if set, names a rack whose failure would cost the partition its quorum
	// after the move. It is set only if a different choice of nodes would spread the replicas
	// better across racks.
	QuorumCriticalRack string `json:"critical_rack,omitempty"`
}

func newPartitionMoveResult(topic string, partition uint32, r *multiraftv1.MovePartitionResponse) partitionMoveResult {
	return partitionMoveResult{
		topic, partition, r.GetTargetId(), r.GetDone(), output.EmptyIfNil(r.GetVoters()),
		output.EmptyIfNil(r.GetLearners()), r.GetPinned(), r.GetCriticalRack(),
	}
}

func newMoveCommand(o *cli.Options) *cobra.Command {
	var to string
	var noWait, fewer, cancel bool
	cmd := &cobra.Command{
		Use:   "move TOPIC PARTITION --to NODE,NODE,... [--fewer-copies] [--no-wait] | --cancel",
		Short: "Reassign a partition's replicas to the given nodes",
		Long: `Reassign a partition's replicas to the given nodes, wait for the move to finish, and
transfer leadership to the first node in the list.

--to lists every node that should have a replica. To reduce the number of replicas below
the topic's replication factor, you must also pass --fewer-copies.

--cancel cancels a move in progress, even if the move is stuck, and waits until the
partition is back on its original nodes.

The command replaces an automatic move and pins the partition: rebalancing skips it
until you run "mrctl partition unpin".`,
		Example: cli.FormatExamples(
			"mrctl partition move orders 0 --to 2,3,4",
			"mrctl partition move orders 0 --cancel",
		),
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := parsePartition(args[1])
			switch {
			case err != nil:
				return err
			case cancel && (to != "" || fewer):
				return cli.UsageError(errors.New("--cancel cannot be used with --to or --fewer-copies"))
			case cancel:
				return cancelMove(o, cmd, args[0], p, noWait)
			case !cmd.Flags().Changed("to"):
				return cli.UsageError(fmt.Errorf("%s needs --to or --cancel", cmd.CommandPath()))
			}

			nodes, err := parseNodeIDs(to)
			if err != nil {
				return err
			}

			if !fewer {
				if err := checkMoveKeepsEnoughReplicas(o, cmd, args[0], p, nodes); err != nil {
					return err
				}
			}
			return movePartition(o, cmd, args[0], p, nodes, noWait)
		},
	}

	cmd.Flags().StringVar(&to, "to", "",
		"comma-separated IDs of all `nodes` that should have a replica; the first becomes the leader")
	cmd.Flags().BoolVar(&noWait, "no-wait", false,
		"do not wait for the move to finish; rerun the command without this flag to watch the progress")
	cmd.Flags().BoolVar(&fewer, "fewer-copies", false,
		"allow the move to reduce the number of replicas below the topic's replication factor")
	cmd.Flags().BoolVar(&cancel, "cancel", false,
		"cancel the move in progress and return the partition to its original nodes")
	return cmd
}

// cancelMove cancels a partition's move and, unless noWait is set, waits until the partition is
// back on its original nodes. If no move is in progress, it prints NOT MOVING.
func cancelMove(o *cli.Options, cmd *cobra.Command, topic string, partition uint32, noWait bool) error {
	var resp *multiraftv1.MovePartitionResponse
	status := "TAKEN BACK"
	err := o.PollUntilDone(cmd, fmt.Sprintf("%s/%d", topic, partition),
		func(ctx context.Context, c *client.Client) (string, bool, error) {
			var err error
			if resp != nil {
				resp, err = c.MoveProgress(ctx, topic, partition, resp.GetTargetId())
			} else if resp, err = c.CancelMove(ctx, topic, partition); resp.GetDone() {
				status = "NOT MOVING"
			}

			if err != nil {
				return "", false, err
			}
			return formatMoveProgress(resp), resp.GetDone() || noWait, nil
		})
	if err != nil {
		return err
	}
	if !resp.GetDone() {
		status = "GOING BACK"
	}
	return printMoveResult(o, cmd, newPartitionMoveResult(topic, partition, resp), status)
}

func printMoveResult(o *cli.Options, cmd *cobra.Command, m partitionMoveResult, status string) error {
	if m.QuorumCriticalRack != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s/%d: warning: on these nodes, the partition stops if rack %s fails\n",
			m.Topic, m.Partition, usertext.Printable(m.QuorumCriticalRack))
	}

	if m.Pinned {
		fmt.Fprintf(cmd.ErrOrStderr(),
			"%s/%d: the partition is pinned, so rebalancing skips it; to unpin it, run: %s\n", m.Topic, m.Partition,
			usertext.Command("mrctl partition unpin %s %s", m.Topic, m.Partition))
	}

	return o.PrintJSONOrText(cmd.OutOrStdout(), m, func(w io.Writer) {
		fmt.Fprintf(w, "TOPIC\tPARTITION\tSTATUS\tREPLICAS\n%s\t%d\t%s\t%s\n", m.Topic, m.Partition, status,
			output.FormatList(m.Voters))
	})
}

// checkMoveKeepsEnoughReplicas rejects a move that would reduce a partition's replica count to
// below the topic's replication factor. Only mrctl makes this check. The nodes accept such a move
// from other API callers.
func checkMoveKeepsEnoughReplicas(
	o *cli.Options, cmd *cobra.Command, topic string, partition uint32, nodes []uint64,
) error {
	return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		desc, err := c.Describe(ctx, topic, false, partition)
		if err != nil {
			return err
		}

		now := desc.GetPartitions()[0].GetReplicas()
		if len(nodes) >= len(now) {
			return nil
		}

		topics, err := c.ListTopics(ctx)
		if err != nil {
			return err
		}

		i := slices.IndexFunc(topics, func(t *multiraftv1.TopicSummary) bool { return t.GetName() == topic })
		if i >= 0 && len(nodes) >= int(topics[i].GetReplicas()) {
			return nil
		}

		return cli.UsageError(fmt.Errorf("partition %s/%d has %d replicas (on nodes %v), and this move would reduce "+
			"the replica count to %d. In --to, list every node that should have a replica, "+
			"or add --fewer-copies to confirm the reduction",
			topic, partition, len(now), now, len(nodes)))
	})
}

func movePartition(
	o *cli.Options, cmd *cobra.Command, topic string, partition uint32, nodes []uint64, noWait bool,
) error {
	var resp *multiraftv1.MovePartitionResponse
	err := o.PollUntilDone(cmd, fmt.Sprintf("%s/%d", topic, partition),
		func(ctx context.Context, c *client.Client) (string, bool, error) {
			var err error
			if resp == nil {
				resp, err = c.MovePartition(ctx, topic, partition, nodes)
			} else {
				resp, err = c.MoveProgress(ctx, topic, partition, resp.GetTargetId())
			}

			if err != nil {
				return "", false, err
			}
			return formatMoveProgress(resp), resp.GetDone() || noWait, nil
		})
	if err != nil {
		return err
	}
	if resp.GetDone() && !sameNodes(resp.GetVoters(), nodes) {
		return fmt.Errorf("the move of partition %s/%d was superseded by another move, or canceled because "+
			"a destination ran out of disk space; the partition is now on nodes %v", topic, partition, resp.GetVoters())
	}
	if resp.GetDone() {
		transferLeaderAfterMove(o, cmd, topic, partition, nodes[0])
	}

	m := newPartitionMoveResult(topic, partition, resp)
	status := "MOVED"
	if !m.Done {
		status = "MOVING"
	}
	return printMoveResult(o, cmd, m, status)
}

// transferLeaderAfterMove makes the given node the partition's leader after a replica move. The
// node is the first one listed in --to. A failure is only a warning, because the move itself has
// succeeded.
func transferLeaderAfterMove(o *cli.Options, cmd *cobra.Command, topic string, partition uint32, node uint64) {
	err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		_, err := c.TransferLeader(ctx, topic, partition, node)
		return err
	})
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s/%d: cannot transfer leadership to node %d: %v; to retry, run: %s\n",
			topic, partition, node, err,
			usertext.Command("mrctl partition transfer-leader %s %s --to %s", topic, partition, node))
		return
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s/%d: the leader is node %d\n", topic, partition, node)
}

func formatMoveProgress(r *multiraftv1.MovePartitionResponse) string {
	s := fmt.Sprintf("replicas on nodes %v", r.GetVoters())
	if r.GetDone() {
		return s
	}
	if len(r.GetLearners()) > 0 {
		s += fmt.Sprintf(", new replicas are catching up on nodes %v", r.GetLearners())
	}
	if r.GetWaits() != "" {
		s += ", waiting for " + r.GetWaits()
	}
	return s + cli.FormatCopyProgress(r.GetCopied())
}

func sameNodes(a, b []uint64) bool {
	if len(a) != len(b) {
		return false
	}

	in := map[uint64]bool{}
	for _, n := range a {
		in[n] = true
	}

	for _, n := range b {
		if !in[n] {
			return false
		}
	}
	return true
}

func newTransferLeaderCommand(o *cli.Options) *cobra.Command {
	var to uint64
	cmd := &cobra.Command{
		Use:     "transfer-leader TOPIC PARTITION --to NODE",
		Short:   "Transfer a partition's leadership to another replica",
		Example: cli.FormatExamples("mrctl partition transfer-leader orders 0 --to 3"),
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := parsePartition(args[1])
			if err == nil && to == 0 {
				err = cli.UsageError(errors.New("--to must be a node ID of at least 1"))
			}
			if err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				leader, err := c.TransferLeader(ctx, args[0], p, to)
				if err != nil {
					return err
				}

				v := struct {
					Topic     string `json:"topic"`
					Partition uint32 `json:"partition"`
					Leader    uint64 `json:"leader"`
				}{args[0], p, leader}

				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					fmt.Fprintf(w, "TOPIC\tPARTITION\tLEADER\n%s\t%d\t%d\n", args[0], p, leader)
				})
			})
		},
	}

	cmd.Flags().Uint64Var(&to, "to", 0,
		"ID of the `node` that should become the leader; the node must have a replica (required)")
	cliutil.RequireFlags(cmd, "to")
	return cmd
}
