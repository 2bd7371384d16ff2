package topic

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type deleteRecordsResult struct {
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
	Before    int64  `json:"before"`
}

func newDeleteRecordsCommand(o *cli.Options) *cobra.Command {
	var r deleteRecordsResult
	cmd := &cobra.Command{
		Use:   "delete-records NAME --partition N --before OFFSET",
		Short: "Permanently delete the records of a partition before an offset",
		Long: `Permanently delete the records of a partition before an offset, even if consumers have
not read them. On a terminal, mrctl asks for confirmation.`,
		Example: cli.FormatExamples("mrctl topic delete-records events --partition 0 --before 1200"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("partition") || !cmd.Flags().Changed("before") {
				return cli.UsageError(errors.New("topic delete-records needs --partition and --before"))
			}

			r.Topic = args[0]
			return r.run(o, cmd)
		},
	}

	cmd.Flags().Uint32Var(&r.Partition, "partition", 0, "partition `number`")
	cmd.Flags().Int64Var(&r.Before, "before", 0, "`offset` of the first record to keep")
	return cmd
}

func (r *deleteRecordsResult) run(o *cli.Options, cmd *cobra.Command) error {
	var desc *multiraftv1.DescribeResponse
	if err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) (err error) {
		desc, err = c.Describe(ctx, r.Topic, false, r.Partition)
		return err
	}); err != nil {
		return err
	}

	isConfirmed, err := o.ConfirmOnTerminal(cmd, fmt.Sprintf(
		"Permanently delete the records of topic %s partition %d before offset %d?", r.Topic, r.Partition, r.Before))
	if err != nil {
		return err
	}
	if !isConfirmed {
		return errors.New("no records were deleted")
	}

	if err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		return c.DeleteRecords(ctx, desc.GetTopicId(), r.Partition, r.Before)
	}); err != nil {
		return err
	}
	return o.PrintJSONOrText(cmd.OutOrStdout(), r, func(w io.Writer) {
		fmt.Fprintf(w, "Topic %s partition %d now starts at offset %d or later.\n", r.Topic, r.Partition, r.Before)
	})
}
