package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/position"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type resetOptions struct {
	selection
	to     string
	target position.Position
}

func newResetCommand(o *cli.Options) *cobra.Command {
	r := &resetOptions{}
	cmd := &cobra.Command{
		Use:   "reset QUEUE --to start|end|OFFSET|@TIME [--topic TOPIC] [--partition N]",
		Short: "Discard a queue's delivery state in a topic, and start at a new position",
		Long: `Make a queue deliver every record from a position on, and no record before it. The
queue forgets which records were finished or dead, and this cannot be undone.

--topic is required if the queue reads several topics. Workers can keep running, but the
results of their current jobs are not stored.`,
		Example: cli.FormatExamples(
			"mrctl queue reset mailer --to end",
			"mrctl queue reset mailer --to @2026-01-31T12:00:00Z",
			"mrctl queue reset mailer --topic emails --partition 2 --to 1200",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.parseTarget(); err != nil {
				return cli.UsageError(err)
			}

			question := fmt.Sprintf("Reset queue %q, and forget which records are finished or dead?", args[0])
			if err := confirm(o, cmd, question); err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := r.reset(ctx, c, args[0]); err != nil {
					return err
				}
				return printStatus(o, args[0], "reset")
			})
		},
	}

	r.defineFlags(cmd)
	cmd.Flags().StringVar(&r.to, "to", "", "`position` of the first record to deliver: start (or earliest), "+
		"end (or latest), an offset, @TIME, or a duration such as 15m for 15 minutes ago (required)")
	cliutil.RequireFlags(cmd, "to")
	return cmd
}

func (r *resetOptions) parseTarget() (err error) {
	r.target, err = flagvalue.ParseResetTarget(r.to)
	switch {
	case r.target.Kind == position.Signed:
		return fmt.Errorf("invalid --to value %q: a queue has no committed offset to move from", r.to)
	case r.target.IsFuture(time.Now()):
		return fmt.Errorf("--to %s is in the future; to skip all jobs, use --to end",
			time.UnixMilli(r.target.Value).Format(time.RFC3339))
	}
	return err
}

func (r *resetOptions) reset(ctx context.Context, c *client.Client, queue string) error {
	partitions, err := r.describe(ctx, c, queue)
	if err != nil {
		return err
	}

	topic := partitions[0].GetTopic()
	if partitions[len(partitions)-1].GetTopic() != topic {
		return cli.UsageError(fmt.Errorf("queue %q reads several topics; select one with --topic", queue))
	}
	if r.target.Kind == position.Offset && len(partitions) > 1 {
		return errAmbiguousOffset
	}

	var numbers []uint32 // empty means all partitions
	if r.partition.isSet {
		numbers = append(numbers, partitions[0].GetPartition())
	}

	current, err := c.Describe(ctx, topic, true, numbers...)
	if err != nil {
		return err
	}

	req := &multiraftv1.ResetQueueRequest{Group: queue, Topic: topic, Offsets: map[uint32]int64{}}
	for _, p := range current.GetPartitions() {
		req.Offsets[p.GetPartition()], err = r.resolveOffset(ctx, c, topic, p)
		if err != nil {
			return err
		}
	}
	return c.Queues().Reset(ctx, req)
}

// resolveOffset converts --to into an offset, so that the reset depends on no node's current time.
// Unlike a consumer group, a queue can start at an offset inside an open transaction.
func (r *resetOptions) resolveOffset(
	ctx context.Context, c *client.Client, topic string, p *multiraftv1.PartitionInfo,
) (int64, error) {
	offset, err := cli.ReadablePartition(ctx, c, topic, p).Resolve(r.target, nil)
	if offset > p.GetHighWatermark() {
		return 0, fmt.Errorf("cannot reset to offset %d: %s/%d ends at offset %d",
			offset, topic, p.GetPartition(), p.GetHighWatermark())
	}
	return max(offset, p.GetLogStart()), err
}

func newDeleteCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "delete QUEUE",
		Short:   "Permanently delete a queue and its delivery state, but not its topics",
		Example: cli.FormatExamples("mrctl queue delete mailer"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			question := fmt.Sprintf("Delete queue %q, and forget which records are finished or dead?", args[0])
			if err := confirm(o, cmd, question); err != nil {
				return err
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.Queues().Delete(ctx, args[0]); err != nil {
					return err
				}
				return printStatus(o, args[0], "deleted")
			})
		},
	}
}
