package queue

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
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/queuespec"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewCommand returns the "mrctl queue" command.
func NewCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Manage queues (Kafka share groups), and run their jobs",
		Long: `A queue delivers each record of its topics to one of many workers, and retries failed
records individually. To add a job, append a record to the topic with "mrctl produce".`,
		Example: cli.FormatExamples(
			"mrctl queue create mailer --topic emails",
			"mrctl queue work mailer --parallel 8 -- ./send.sh",
			"mrctl queue describe mailer",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newCreateCommand(o), newAlterCommand(o), newListCommand(o), newDescribeCommand(o),
		newWorkCommand(o), newDeadCommand(o), newRetryCommand(o), newResetCommand(o), newDeleteCommand(o),
		newPauseCommand(o), newResumeCommand(o), newRedriveCommand(o), newClearLossesCommand(o))
	return cmd
}

// printStatus prints the result of a command that changes a queue.
func printStatus(o *cli.Options, queue, status string) error {
	result := struct {
		Queue  string `json:"queue"`
		Status string `json:"status"`
	}{queue, status}

	return o.PrintJSONOrText(o.Stdout, result, func(w io.Writer) {
		fmt.Fprintf(w, "QUEUE\tSTATUS\n%s\t%s\n", usertext.Printable(queue), strings.ToUpper(status))
	})
}

// confirm asks a user on a terminal before a command discards delivery state.
func confirm(o *cli.Options, cmd *cobra.Command, question string) error {
	isConfirmed, err := o.ConfirmOnTerminal(cmd, question)
	if err == nil && !isConfirmed {
		return errors.New("the queue was not changed")
	}
	return err
}

// number is a flag for a non-negative decimal number. Unlike pflag's integers, it reads 010 as ten.
type number struct {
	value int64
	isSet bool
}

func (n *number) String() string { return strconv.FormatInt(n.value, 10) }
func (n *number) Type() string   { return "int" }

func (n *number) Set(text string) error {
	value, err := queuespec.ParseNumber(text)
	if err != nil {
		return err
	}

	*n = number{value, true}
	return nil
}

// selection holds the flags that limit a command to some partitions of a queue.
type selection struct {
	topic     string
	partition number
}

func (s *selection) defineFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.topic, "topic", "", "select only this `topic` of the queue")
	cmd.Flags().Var(&s.partition, "partition", "select only this partition")
}

// describe returns the selected partitions. It fails if there are none.
func (s *selection) describe(
	ctx context.Context, c *client.Client, queue string,
) ([]*multiraftv1.QueuePartition, error) {
	req := &multiraftv1.DescribeQueueRequest{Group: queue}
	if s.partition.isSet {
		req.Partition = new(uint32(s.partition.value))
	}

	resp, err := c.Queues().DescribeWith(ctx, req)
	if err != nil {
		return nil, err
	}

	selected := slices.DeleteFunc(resp.GetPartitions(), func(p *multiraftv1.QueuePartition) bool {
		return s.topic != "" && p.GetTopic() != s.topic ||
			s.partition.isSet && int64(p.GetPartition()) != s.partition.value
	})
	if len(selected) == 0 {
		return nil, fmt.Errorf("queue %q reads no such topic or partition; see %s",
			queue, usertext.Command("mrctl queue describe %s", queue))
	}
	return selected, nil
}

// checkAvailable returns an error if the leader of any partition has not reported its counts.
func checkAvailable(partitions []*multiraftv1.QueuePartition) error {
	var errs []error
	for _, p := range partitions {
		if p.GetError() != "" {
			errs = append(errs, fmt.Errorf("%s/%d is unavailable: %s", p.GetTopic(), p.GetPartition(), p.GetError()))
		}
	}

	if len(errs) == 0 {
		return nil
	}
	return fmt.Errorf("skipped %d of %d partitions; %w", len(errs), len(partitions), errs[0])
}
