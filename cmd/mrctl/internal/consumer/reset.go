package consumer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// idlePollsMax, in seconds, outlasts the time for which the coordinator counts a non-member as running.
const idlePollsMax = 11

type resetOptions struct {
	*cli.Options
	consumerGroup, topic string
	partition            int64
	targetPositionFlag   string
	target               position.Position
	dryRun               bool
}

func newResetCommand(o *cli.Options) *cobra.Command {
	r := &resetOptions{Options: o}
	cmd := &cobra.Command{
		Use: "reset GROUP [--topic TOPIC [--partition N]] --to start|earliest|end|latest|OFFSET|+N|-N|@TIME " +
			"[--dry-run]",
		Short: "Reset the committed offsets of a consumer group, even while it runs",
		Long: `Reset a consumer group's committed offsets in all its topics, in one topic, or in one
partition. The group's topics are those with a committed offset or an assigned member.

Running consumers lose their partitions, rejoin, and continue from the committed offsets.
If they cannot do that safely, as with Kafka Streams or an open transaction, mrctl changes
nothing and prints the cause. --dry-run always prints the new offsets.

The reset applies immediately, and mrctl prints the previous and the new offsets. To
undo a reset, pass the previous offset to --to. With --to @TIME, the consumer group
resumes at the first record at or after TIME. With a duration, such as --to 15m, the
group resumes from 15 minutes ago. mrctl refuses a future time and an offset beyond the
end of a partition. To skip all records, use --to end.

A number with a sign is relative to each partition's committed offset: --to +5 skips
five records, and --to -5 reads five records again. A partition without a committed
offset is then set to its oldest record. Transaction markers, aborted records and records
removed by compaction do not count. A number above 1000 counts offsets instead, which
includes all of those.`,
		Example: cli.FormatExamples(
			"mrctl consumer reset billing --topic orders --to earliest",
			"mrctl consumer reset billing --to @2026-01-31T12:00:00Z --dry-run",
			"mrctl consumer reset billing --topic orders --partition 2 --to 1200",
			"mrctl consumer reset billing --topic orders --partition 2 --to +1",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.consumerGroup = args[0]
			if cmd.Flags().Changed("partition") && (r.partition < 0 || r.partition > 1<<31-1) {
				return cli.UsageError(fmt.Errorf("--partition %d is not a valid partition number", r.partition))
			}
			// An empty variable in a script must not widen the reset to all topics.
			if r.topic == "" && (cmd.Flags().Changed("topic") || cmd.Flags().Changed("partition")) {
				return cli.UsageError(errors.New("--topic needs a name, and --partition needs --topic"))
			}

			var err error
			r.target, err = flagvalue.ParseResetTarget(r.targetPositionFlag)
			if err != nil && !strings.ContainsAny(r.targetPositionFlag, "@:") {
				err = fmt.Errorf("%w; to move by a number of records, write +100 or -100", err)
			}
			if err != nil {
				return cli.UsageError(err)
			}
			if r.target.IsFuture(time.Now()) {
				return cli.UsageError(fmt.Errorf("--to %s is in the future; check the time zone, or use --to end to "+
					"skip all records", time.UnixMilli(r.target.Value).Format(time.RFC3339)))
			}

			return r.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				return r.resetOffsets(ctx, cmd, c)
			})
		},
	}

	f := cmd.Flags()
	f.StringVar(&r.topic, "topic", "", "reset only this `topic` instead of all topics of the consumer group")
	f.Int64Var(&r.partition, "partition", -1, "reset only this partition instead of all partitions")
	f.StringVar(&r.targetPositionFlag, "to", "", "`target` to reset the offsets to: "+
		"start (or earliest), end (or latest), an offset, +N or -N to move by N records, @TIME, "+
		"or a duration such as 15m for 15 minutes ago (required)")
	f.BoolVar(&r.dryRun, "dry-run", false, "print the new offsets without committing them")
	cliutil.RequireFlags(cmd, "to")
	return cmd
}

// offsetResetResult is the output of "mrctl consumer reset", with or without --dry-run.
type offsetResetResult struct {
	Group      string                 `json:"group"`
	DryRun     bool                   `json:"dry_run"`
	Partitions []partitionResetResult `json:"partitions"`
}

type partitionResetResult struct {
	Topic          string `json:"topic"`
	Partition      uint32 `json:"partition"`
	PreviousOffset *int64 `json:"prior"` // null if no offset had been committed
	NewOffset      int64  `json:"committed"`
}

func (r *resetOptions) resetOffsets(ctx context.Context, cmd *cobra.Command, c *client.Client) error {
	group, err := r.describeGroup(ctx, c)
	if err != nil {
		return err
	}

	done, offsets, err := r.planReset(ctx, c, group)
	if err != nil {
		return err
	}

	switch {
	case !r.dryRun:
		if err := c.ResetOffsets(ctx, r.consumerGroup, offsets...); err != nil {
			return err
		}
		if count := len(group.GetMembers()); count > 0 {
			fmt.Fprintf(r.Stderr, "the running members (%d) rejoin and continue from the new offsets\n", count)
		}
	case group.GetResetRefusal() != "":
		fmt.Fprintf(r.Stderr, "without --dry-run, this reset would fail now: %s\n", group.GetResetRefusal())
	}
	return r.PrintJSONOrText(cmd.OutOrStdout(), done, done.writeText)
}

// planReset computes the new offsets. group is nil if the consumer group does not exist.
func (r *resetOptions) planReset(
	ctx context.Context, c *client.Client, group *multiraftv1.DescribeConsumerGroupResponse,
) (plan offsetResetResult, offsets []*multiraftv1.OffsetToCommit, err error) {
	prior := map[partitionKey]*int64{}
	var topics []string
	for _, p := range group.GetPositions() {
		prior[partitionKey{p.GetTopicId(), p.GetPartition()}] = p.Committed
		topics = append(topics, p.GetTopic())
	}

	if r.topic != "" {
		topics = []string{r.topic}
	} else if len(topics) == 0 {
		return plan, nil, fmt.Errorf("consumer group %q has no offsets and no assigned partitions; "+
			"choose a topic with --topic", r.consumerGroup)
	}

	var partitions []uint32 // empty means all partitions
	if r.partition >= 0 {
		partitions = append(partitions, uint32(r.partition))
	}

	plan = offsetResetResult{Group: r.consumerGroup, DryRun: r.dryRun, Partitions: []partitionResetResult{}}
	slices.Sort(topics)
	for _, name := range slices.Compact(topics) {
		topic, err := c.Describe(ctx, name, true, partitions...)
		if err != nil {
			return plan, nil, err
		}

		for _, p := range topic.GetPartitions() {
			committed := prior[partitionKey{topic.GetTopicId(), p.GetPartition()}]
			offset, err := r.resolveOffset(ctx, c, name, p, committed)
			if err != nil {
				return plan, nil, err
			}

			plan.Partitions = append(plan.Partitions, partitionResetResult{name, p.GetPartition(), committed, offset})
			offsets = append(offsets, &multiraftv1.OffsetToCommit{
				TopicId:   topic.GetTopicId(),
				Partition: p.GetPartition(),
				Offset:    offset,
			})
		}
	}
	return plan, offsets, nil
}

func (g offsetResetResult) writeText(w io.Writer) {
	fmt.Fprintln(w, "TOPIC\tPARTITION\tPRIOR-OFFSET\tNEW-OFFSET")
	for _, p := range g.Partitions {
		fmt.Fprintf(w, "%s\t%d\t%s\t%d\n", p.Topic, p.Partition, formatOrDash(p.PreviousOffset), p.NewOffset)
	}
}

// partitionKey identifies a partition by topic ID, because a deleted topic can have the same name
// as a current one.
type partitionKey struct {
	topicID   uint64
	partition uint32
}

// describeGroup returns the consumer group, or nil if it does not exist and the reset can create it.
// That needs --topic, and a --to value that is not relative to committed offsets.
//
// A consumer that assigns its own partitions counts as running for some seconds after its last commit.
// describeGroup waits for that long, so that a script can stop such a consumer and reset immediately.
func (r *resetOptions) describeGroup(
	ctx context.Context, c *client.Client,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	for polls := 0; ; polls++ {
		group, err := c.DescribeConsumerGroup(ctx, r.consumerGroup)
		if errors.Is(err, client.UnknownConsumerGroup) && r.target.Kind != position.Signed && r.topic != "" {
			if !r.dryRun {
				fmt.Fprintf(r.Stderr, "consumer group %q does not exist; the reset creates it\n", r.consumerGroup)
			}
			return nil, nil
		}
		if r.dryRun || group.GetResetRefusal() == "" || len(group.GetMembers()) > 0 || polls == idlePollsMax {
			return group, err
		}

		if polls == 0 {
			fmt.Fprintln(r.Stderr, "a client that is not a member has just committed offsets; "+
				"waiting to see whether it has stopped")
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return nil, fmt.Errorf("cannot reset consumer group %q: %s: %w",
				r.consumerGroup, group.GetResetRefusal(), ctx.Err())
		}
	}
}

// resolveOffset converts the value of --to into an offset in partition p. committed is nil if the
// partition has no committed offset.
func (r *resetOptions) resolveOffset(
	ctx context.Context, c *client.Client, topic string, p *multiraftv1.PartitionInfo, committed *int64,
) (int64, error) {
	name := fmt.Sprintf("%s/%d", topic, p.GetPartition())
	partition := cli.ReadablePartition(ctx, c, topic, p)
	offset, err := partition.Resolve(r.target, committed)

	switch isShift := r.target.Kind == position.Signed; {
	case isShift && committed == nil:
		fmt.Fprintf(r.Stderr, "%s: there is no committed offset to move from; using the log start, offset %d\n",
			name, offset)
	case isShift && r.dryRun && errors.Is(err, client.NotAllowed):
		// Only the reset itself requires the permission to read the topic.
		fmt.Fprintf(r.Stderr, "%s: counting offsets instead of records, so the reset may move further: %v\n", name, err)
		return *committed + r.target.Value, nil // Resolve reads only if this sum is in range
	case isShift && err != nil:
		return 0, fmt.Errorf("cannot count the records of %s from offset %d: %w; "+
			"to reset without reading records, pass an offset to --to", name, *committed, err)
	case err != nil:
		return 0, err
	case r.target.Kind == position.Offset && offset > p.GetHighWatermark():
		return 0, fmt.Errorf("no offset was changed, because %s ends at offset %d, before offset %d; "+
			"choose a partition with --partition, or use --to end to skip all records",
			name, p.GetHighWatermark(), offset)
	}

	within := partition.Clamp(offset)
	if within != offset {
		fmt.Fprintf(r.Stderr, "%s: offset %d is out of range (log start %d, log end %d); using offset %d\n",
			name, offset, partition.Start, partition.End, within)
	}
	return within, nil
}

// addHintIfGroupInUse replaces a ConsumerGroupInUse error with one that suggests a fix.
func addHintIfGroupInUse(err error, group string) error {
	if errors.Is(err, client.ConsumerGroupInUse) {
		return fmt.Errorf("cannot change consumer group %q while it has members: stop its consumers. If they have "+
			"crashed, wait until %s shows no members", group, usertext.Command("mrctl consumer describe %s", group))
	}
	return err
}

func newDeleteCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "delete GROUP",
		Short:   "Permanently delete an inactive consumer group and its committed offsets",
		Example: cli.FormatExamples("mrctl consumer delete billing"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.DeleteConsumerGroup(ctx, args[0]); err != nil {
					return addHintIfGroupInUse(err, args[0])
				}

				v := struct {
					Group string `json:"group"`
				}{args[0]}
				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					fmt.Fprintf(w, "GROUP\tSTATUS\n%s\tDELETED\n", usertext.Printable(v.Group))
				})
			})
		},
	}
}
