package queue

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

func newRedriveCommand(o *cli.Options) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "redrive QUEUE",
		Short: "Append the dead letters to their original topics, as new jobs",
		Long: `Append a queue's dead letters to their original topics, as new jobs. They also stay
in the dead-letter topic, but a later redrive skips them. Every reader of the original
topics gets the new records.

For dead records that are still in place, use "mrctl queue retry".`,
		Example: cli.FormatExamples("mrctl queue redrive mailer"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				// --timeout limits only this first call, because there can be many dead letters.
				if _, err := c.Queues().Describe(ctx, args[0]); err != nil {
					return err
				}
				return redrive(cmd.Context(), o, c, args[0], force)
			})
		},
	}

	cmd.Flags().BoolVar(&force, "force", false, "redrive even if other queues then run the jobs again")
	return cmd
}

func redrive(ctx context.Context, o *cli.Options, c *client.Client, queue string, force bool) error {
	total, err := c.Queues().Redrive(ctx, queue, force)
	if ctx.Err() != nil {
		err = errors.New("interrupted; run the command again to continue")
	}
	if total.GetMayRepeat() > 0 {
		fmt.Fprintf(o.Stderr,
			"mrctl: warning: after an interruption, up to %d jobs may be appended twice, or be missing "+
				"from the count\n", total.GetMayRepeat())
	}
	if err != nil && queuecontrol.CountExamined(total) == 0 {
		return err
	}

	if total.GetFailed() > 0 {
		err = errors.Join(err, fmt.Errorf("%d dead letters were not appended, and the next redrive tries them again; "+
			"for the reasons, run %s", total.GetFailed(), usertext.Command("mrctl queue dead %s",
			total.GetTrackingQueue())))
	}
	if total.GetInPlace() > 0 {
		fmt.Fprintf(o.Stderr, "mrctl: %d dead records are not included, because they are not in the dead-letter topic "+
			"yet; to deliver them again, run %s\n", total.GetInPlace(), usertext.Command("mrctl queue retry %s", queue))
	}

	result := struct {
		Queue string `json:"queue"`
		queuecontrol.RedriveCounts
	}{queue, queuecontrol.NewRedriveCounts(total)}

	return errors.Join(err, o.PrintJSONOrText(o.Stdout, result, func(w io.Writer) {
		fmt.Fprintf(w, "QUEUE\tREDRIVEN\tSKIPPED\tFAILED\tREMAINING\n%s\t%d\t%d\t%d\t%d\n", usertext.Printable(queue),
			result.Redriven, result.Skipped, result.Failed, result.Remaining)
	}))
}
