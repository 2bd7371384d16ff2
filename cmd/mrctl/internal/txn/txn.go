package txn

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewCommand returns the "mrctl txn" command.
func NewCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "txn",
		Short:   "List, describe and abort transactions",
		Example: cli.FormatExamples("mrctl txn list", "mrctl txn describe billing-1", "mrctl txn abort billing-1"),
		Args:    cobra.NoArgs,
		RunE:    cli.RequireSubcommand,
	}

	cmd.AddCommand(newListCommand(o), newDescribeCommand(o), newAbortCommand(o))
	return cmd
}

type transactionSummary struct {
	ID                string `json:"transactional_id"`
	State             string `json:"state"`
	ProducerID        int64  `json:"producer_id"`
	ProducerEpoch     int32  `json:"producer_epoch"`
	TimeoutMillis     int32  `json:"timeout_ms"`
	StartMillis       *int64 `json:"start_ms"` // null if there is no open or completing transaction
	CoordinatorNodeID uint64 `json:"coordinator"`
}

func newTransactionSummary(t *multiraftv1.TransactionSummary) transactionSummary {
	s := transactionSummary{
		ID:                t.GetTransactionalId(),
		State:             t.GetState(),
		ProducerID:        t.GetProducerId(),
		ProducerEpoch:     t.GetProducerEpoch(),
		TimeoutMillis:     t.GetTimeoutMs(),
		CoordinatorNodeID: t.GetCoordinator(),
	}

	if t != nil {
		s.StartMillis = t.StartMs
	}
	return s
}

func (s transactionSummary) formatAge() string {
	if s.StartMillis == nil {
		return "-"
	}
	return max(0, time.Since(time.UnixMilli(*s.StartMillis))).Truncate(time.Second).String()
}

func (s transactionSummary) timeout() time.Duration {
	return time.Duration(s.TimeoutMillis) * time.Millisecond
}

func newListCommand(o *cli.Options) *cobra.Command {
	var prefix string
	var all bool
	cmd := &cobra.Command{
		Use:   "list [--all] [--prefix TEXT]",
		Short: "List unfinished transactions, oldest first",
		Long: `List unfinished transactions, oldest first.

In the state Ongoing, the producer has not committed or aborted yet. In PrepareCommit
and PrepareAbort, the result is decided, but some partitions have not stored it.`,
		Example: cli.FormatExamples("mrctl txn list", "mrctl txn list --all --prefix billing-"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.ListTransactions(ctx, prefix, all)
				if err != nil {
					return err
				}

				lines := []transactionSummary{}
				for _, t := range resp.GetTransactions() {
					lines = append(lines, newTransactionSummary(t))
				}

				if len(lines) == 0 {
					o.WarnIfAnonymous(ctx, c)
				}

				if resp.GetOmitted() > 0 {
					fmt.Fprintf(o.Stderr,
						"mrctl: warning: %d more transactional IDs are not listed; select fewer with --prefix\n",
						resp.GetOmitted())
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), lines, func(w io.Writer) {
					fmt.Fprintln(w, "TRANSACTIONAL-ID\tSTATE\tAGE\tTIMEOUT\tPRODUCER-ID\tCOORDINATOR")
					for _, s := range lines {
						fmt.Fprintf(w, "%s\t%s\t%s\t%v\t%d\t%d\n", usertext.Printable(s.ID), s.State, s.formatAge(),
							s.timeout(), s.ProducerID, s.CoordinatorNodeID)
					}
				})
			})
		},
	}

	cmd.Flags().BoolVar(&all, "all", false, "also list the transactional IDs that have no unfinished transaction")
	cmd.Flags().StringVar(&prefix, "prefix", "", "list only the transactional IDs that start with `TEXT`")
	return cmd
}

type transactionDescription struct {
	transactionSummary
	Topics []topicPartitions `json:"topics"`
	// HasConsumerOffsets is true if the transaction also commits offsets of a consumer group.
	HasConsumerOffsets bool `json:"has_offsets"`
}

type topicPartitions struct {
	Topic      string   `json:"topic"`
	Partitions []uint32 `json:"partitions"`
}

func newDescribeCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "describe TRANSACTIONAL_ID",
		Short:   "Show the state of a transactional ID and the partitions of its transaction",
		Example: cli.FormatExamples("mrctl txn describe billing-1"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.DescribeTransaction(ctx, args[0])
				if err != nil {
					return err
				}

				d := transactionDescription{
					newTransactionSummary(resp.GetTransaction()),
					[]topicPartitions{},
					resp.GetHasOffsets(),
				}

				for _, t := range resp.GetTopics() {
					d.Topics = append(d.Topics, topicPartitions{t.GetName(), t.GetPartitions()})
				}
				return o.PrintJSONOrText(cmd.OutOrStdout(), d, d.writeText)
			})
		},
	}
}

func (d transactionDescription) writeText(w io.Writer) {
	fmt.Fprintf(w, "TRANSACTIONAL-ID\t%s\nSTATE\t%s\nAGE\t%s\nTIMEOUT\t%v\nPRODUCER-ID\t%d\nPRODUCER-EPOCH\t%d\n"+
		"COORDINATOR\t%d\nCOMMITS-OFFSETS\t%t\n",
		usertext.Printable(d.ID), d.State, d.formatAge(), d.timeout(), d.ProducerID, d.ProducerEpoch,
		d.CoordinatorNodeID,
		d.HasConsumerOffsets)
	if len(d.Topics) > 0 {
		fmt.Fprintln(w, "\nTOPIC\tPARTITIONS")
	}

	for _, t := range d.Topics {
		fmt.Fprintf(w, "%s\t%s\n", t.Topic, output.FormatList(t.Partitions))
	}
}

type abortResult struct {
	ID      string `json:"transactional_id"`
	Aborted bool   `json:"aborted"`
}

func newAbortCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "abort TRANSACTIONAL_ID",
		Short: "Abort the open transaction of a transactional ID",
		Long: `Abort the open transaction of a transactional ID on all its partitions, as a timeout
does. Its records and offsets are discarded, and its producer can no longer commit it.

An application that commits later, such as a Flink job that restarts from a checkpoint,
loses these records.`,
		Example: cli.FormatExamples("mrctl txn abort billing-1"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := c.AbortTransaction(ctx, args[0]); err != nil {
					return err
				}
				return o.PrintJSONOrText(cmd.OutOrStdout(), abortResult{args[0], true}, func(w io.Writer) {
					fmt.Fprintf(w, "TRANSACTIONAL-ID\tSTATUS\n%s\taborted\n", usertext.Printable(args[0]))
				})
			})
		},
	}
}
