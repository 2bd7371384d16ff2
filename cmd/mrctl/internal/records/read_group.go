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

// validateGroup refuses what a member of a group can't do: others decide with it who reads what.
func (r *readOptions) validateGroup(cmd *cobra.Command) error {
	f := cmd.Flags()
	switch {
	case !f.Changed("group"):
		return nil
	case r.group == "":
		return cli.Usage(errors.New("--group needs a consumer group name"))
	case f.Changed("partition"):
		return cli.Usage(errors.New("--group and --partition cannot be used together: the consumer group assigns partitions to its members"))
	case f.Changed("to"):
		return cli.Usage(errors.New("--group and --to cannot be used together; use --max to stop early"))
	case r.config.From == client.Offset(r.fromOffset()):
		return cli.Usage(errors.New("with --group, --from cannot be an offset: use start, end or @TIME, or set the committed offset with mrctl consumer reset"))
	}
	return nil
}

// readGroup reads as a member of a group. A record is done when it has been written, and, where stdout is a pipe, read from there.
func (r *readOptions) readGroup(ctx context.Context, c *client.Client, out *bufio.Writer) (err error) {
	joining, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	k, err := c.NewConsumer(joining, r.group, []string{r.topic}, client.ConsumerConfig{From: r.config.From, ToEnd: !r.follow, RetryTimeout: r.Timeout})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.Close()) }()
	r.Stdout.Count(ctx)
	for n := int64(0); r.max == 0 || n < r.max; n++ {
		rec, err := k.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := errors.Join(r.write(out, rec.Partition, &rec.Record), out.Flush()); err != nil {
			return err
		}
		if !r.Stdout.Taken(ctx) {
			return ctx.Err()
		}
	}
	committing, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Timeout)
	defer cancel()
	return k.Commit(committing)
}
