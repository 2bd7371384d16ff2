package queue

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func newPauseCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "pause QUEUE",
		Short:   "Stop delivering records; running jobs and producers continue",
		Example: cli.FormatExamples("mrctl queue pause mailer"),
		Args:    cobra.ExactArgs(1),
		RunE:    runChange(o, client.Queues.Pause, "paused"),
	}
}

func newResumeCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "resume QUEUE",
		Short:   "Deliver the records of a paused queue again",
		Example: cli.FormatExamples("mrctl queue resume mailer"),
		Args:    cobra.ExactArgs(1),
		RunE:    runChange(o, client.Queues.Resume, "resumed"),
	}
}

func runChange(
	o *cli.Options, change func(client.Queues, context.Context, string) error, status string,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
			if err := change(c.Queues(), ctx, args[0]); err != nil {
				return err
			}
			return printStatus(o, args[0], status)
		})
	}
}
