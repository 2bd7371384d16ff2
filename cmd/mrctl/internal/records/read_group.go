package records

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// validateConsumerGroupFlags rejects the flags that conflict with --group. The consumer group
// determines which partitions a member reads, and from which offsets.
func (r *readOptions) validateConsumerGroupFlags(cmd *cobra.Command) error {
	f := cmd.Flags()
	switch {
	case !f.Changed("group"):
		return nil
	case r.consumerGroup == "":
		return cli.UsageError(errors.New("--group needs a consumer group name"))
	case f.Changed("partition"):
		return cli.UsageError(errors.New(
			"--group and --partition cannot be used together: the consumer group assigns partitions to its members"))
	case r.readUncommitted:
		return cli.UsageError(errors.New(
			"--group and --uncommitted cannot be used together: a consumer group reads only committed records"))
	case r.filter != nil:
		return cli.UsageError(errors.New(
			"--group and --filter cannot be used together: the group would commit the records that do not match"))
	case f.Changed("to"):
		return cli.UsageError(errors.New("--group and --to cannot be used together; use --max to stop early"))
	case r.readConfig.From == client.Offset(r.explicitStartOffset()):
		return cli.UsageError(errors.New("with --group, --from cannot be an offset: " +
			"use start, end or @TIME, or set the committed offset with mrctl consumer reset"))
	}
	return nil
}

// readAsConsumerGroupMember consumes as a member of a consumer group. A record's offset is
// committed only after the record is written to stdout. If stdout is a pipe, the pipe's reader must
// also have read the record.
func (r *readOptions) readAsConsumerGroupMember(ctx context.Context, c *client.Client, out *bufio.Writer) (err error) {
	joining, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	k, err := c.NewConsumer(joining, r.consumerGroup, []string{r.topic}, client.ConsumerConfig{
		From:         r.readConfig.From,
		ToEnd:        !r.follow,
		RetryTimeout: r.Timeout,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.Close()) }()

	r.Stdout.EnableEmptyPipeDetection(ctx)
	for n := int64(0); r.maxRecords == 0 || n < r.maxRecords; n++ {
		rec, err := k.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := errors.Join(r.writeRecord(out, rec.Partition, &rec.Record), out.Flush()); err != nil {
			return err
		}
		if !r.Stdout.WaitUntilOutputIsRead(ctx) {
			return ctx.Err()
		}
	}

	committing, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Timeout)
	defer cancel()
	return k.Commit(committing)
}
