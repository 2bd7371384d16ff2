package consumer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewCommand returns the "mrctl consumer" command.
func NewCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "consumer",
		Short: "Manage consumer groups and their committed offsets",
		Example: cli.FormatExamples(
			"mrctl consumer list",
			"mrctl consumer describe billing",
			"mrctl consumer reset billing --topic orders --to earliest",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newListCommand(o), newDescribeCommand(o), newResetCommand(o), newDeleteCommand(o))
	return cmd
}

type consumerGroupSummary struct {
	Group             string `json:"group"`
	State             string `json:"state"`
	MemberCount       uint32 `json:"members"`
	CoordinatorNodeID uint64 `json:"coordinator"`
	// LagSeconds is the consumer group's lag, in seconds, on the partition where it lags most. The
	// value was measured within the last few seconds. It is null if unknown.
	LagSeconds *int64 `json:"lag_seconds"`
	// TotalLagSeconds also counts the records that an open transaction holds back.
	TotalLagSeconds *int64 `json:"total_lag_seconds"`
	LagCause        string `json:"cause"`
	// LagSum adds up the records that wait in all partitions. It is null if unknown.
	LagSum *int64 `json:"lag_sum"`
}

func newListCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List consumer groups with their state, coordinator and lag",
		Example: cli.FormatExamples("mrctl consumer list"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				groups, err := c.ListConsumerGroups(ctx)
				if err != nil {
					return err
				}
				if len(groups) == 0 {
					o.WarnIfAnonymous(ctx, c)
				}

				lines := make([]consumerGroupSummary, 0, len(groups))
				for _, g := range groups {
					lines = append(lines, consumerGroupSummary{
						Group:             g.GetGroup(),
						State:             groupStateName(g.GetState()),
						MemberCount:       g.GetMembers(),
						CoordinatorNodeID: g.GetCoordinator(),
						LagSeconds:        millisToSeconds(g.LagMs),
						TotalLagSeconds:   millisToSeconds(g.TotalLagMs),
						LagCause:          lagCauseName(g.GetCause()),
						LagSum:            g.LagSum,
					})
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), lines, func(w io.Writer) {
					fmt.Fprintln(w, "GROUP\tSTATE\tMEMBERS\tCOORDINATOR\tTOTAL-LAG\tLAG-SECONDS\tCAUSE")
					for _, l := range sortRunningFirst(lines) {
						fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s\t%s\n",
							usertext.Printable(l.Group), l.State, l.MemberCount, l.CoordinatorNodeID,
							formatOrDash(l.LagSum),
							formatOrDash(cmp.Or(l.TotalLagSeconds, l.LagSeconds)), output.DashIfEmpty(l.LagCause))
					}
				})
			})
		},
	}
}

// sortRunningFirst returns the consumer groups with members in their given order, and then the others
// by ascending lag. The lag of a stopped group grows from its last commit, so finished groups come last.
func sortRunningFirst(groups []consumerGroupSummary) []consumerGroupSummary {
	rank := func(g consumerGroupSummary) int64 {
		switch lag := cmp.Or(g.TotalLagSeconds, g.LagSeconds); {
		case g.MemberCount > 0:
			return -1
		case lag != nil:
			return *lag
		}
		return math.MaxInt64
	}

	return slices.SortedStableFunc(slices.Values(groups), func(a, b consumerGroupSummary) int {
		return cmp.Compare(rank(a), rank(b))
	})
}

func groupStateName(s multiraftv1.ConsumerGroupState) string {
	return output.EnumName(s, "CONSUMER_GROUP_STATE_")
}

type consumerGroupDescription struct {
	Group             string           `json:"group"`
	State             string           `json:"state"`
	CoordinatorNodeID uint64           `json:"coordinator"`
	Members           []consumerMember `json:"members"`
	Partitions        []partitionLag   `json:"partitions"`
	// Notes explains why the consumer group lags, with suggested fixes.
	Notes []output.HealthReason `json:"notes"`
}

type consumerMember struct {
	ID              string           `json:"id"`
	GroupInstanceID string           `json:"instance"`
	ClientID        string           `json:"client_id"`
	Host            string           `json:"host"`
	Partitions      []topicPartition `json:"partitions"`
}

type topicPartition struct {
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
}

type partitionLag struct {
	Topic           string `json:"topic"`
	Partition       uint32 `json:"partition"`
	CommittedOffset *int64 `json:"committed"` // null if no offset has been committed
	// LogEndOffset is null if the partition's end offset is unknown. LagRecords is then null too.
	LogEndOffset *int64 `json:"end"`
	LagRecords   *int64 `json:"lag"` // number of records after the committed offset
	// LagSeconds is the age of the oldest record after the committed offset, or 0 if there is no
	// such record.
	LagSeconds *int64 `json:"lag_seconds"`
	// LagCause is the reason for the lag: no_member, not_fetching, not_committing, slow, throttled,
	// open_transaction, paused or unsettled (frequent rebalances). It is empty if the group keeps up.
	LagCause string `json:"cause"`
	MemberID string `json:"member"` // ID of the assigned member; empty if unassigned

	// EstimatedCatchUpSeconds is the estimated time until a slow consumer reaches the end of the
	// partition. It is null if the lag is not shrinking.
	EstimatedCatchUpSeconds *int64 `json:"catches_up_seconds"`

	// LogEndOffset, LagRecords and LagSeconds stop at an open transaction, and these fields do not.
	HighWatermark   *int64 `json:"high_watermark"`
	TotalLagRecords *int64 `json:"total_lag"`
	TotalLagSeconds *int64 `json:"total_lag_seconds"`
}

func newDescribeCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "describe GROUP",
		Short: "Show a consumer group's members, committed offsets and lag",
		Long: `Show a consumer group's members, and its committed offset and lag in each partition.

LAG is the number of records after the committed offset. On a compacted topic it is an
upper bound, because it includes removed records. LAG-SECONDS is how long the oldest of
those records has been waiting. Both include the records that an open transaction holds
back. If the consumer group is not keeping up, the output includes the likely cause and
a suggested fix.`,
		Example: cli.FormatExamples("mrctl consumer describe billing"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.DescribeConsumerGroup(ctx, args[0])
				if err != nil {
					return err
				}
				g := newConsumerGroupDescription(resp)
				return o.PrintJSONOrText(cmd.OutOrStdout(), g, g.writeText)
			})
		},
	}
}

func newConsumerGroupDescription(g *multiraftv1.DescribeConsumerGroupResponse) *consumerGroupDescription {
	d := &consumerGroupDescription{
		Group:             g.GetGroup(),
		State:             groupStateName(g.GetState()),
		CoordinatorNodeID: g.GetCoordinator(),
		Members:           []consumerMember{},
		Partitions:        []partitionLag{},
		Notes:             output.ConvertHealthReasons(g.GetNotes()),
	}

	for _, m := range g.GetMembers() {
		member := consumerMember{
			ID:              m.GetMemberId(),
			GroupInstanceID: m.GetInstance(),
			ClientID:        m.GetClientId(),
			Host:            m.GetHost(),
			Partitions:      []topicPartition{},
		}

		for _, p := range m.GetPartitions() {
			member.Partitions = append(member.Partitions, topicPartition{p.GetTopic(), p.GetPartition()})
		}
		d.Members = append(d.Members, member)
	}

	for _, p := range g.GetPositions() {
		d.Partitions = append(d.Partitions, partitionLag{
			Topic:                   p.GetTopic(),
			Partition:               p.GetPartition(),
			CommittedOffset:         p.Committed,
			LogEndOffset:            p.End,
			LagRecords:              p.Lag,
			LagSeconds:              millisToSeconds(p.LagMs),
			LagCause:                lagCauseName(p.GetCause()),
			MemberID:                p.GetMemberId(),
			EstimatedCatchUpSeconds: millisToSeconds(p.CatchesUpMs),
			HighWatermark:           p.HighWatermark,
			TotalLagRecords:         p.TotalLag,
			TotalLagSeconds:         millisToSeconds(p.TotalLagMs),
		})
	}

	return d
}

func millisToSeconds(millis *int64) *int64 {
	if millis == nil {
		return nil
	}
	s := *millis / 1000
	return &s
}

func lagCauseName(c multiraftv1.LagCause) string {
	if c == multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED {
		return ""
	}
	return output.EnumName(c, "LAG_CAUSE_")
}

// writeText prints the description, using the column names of "rpk group describe" where they
// apply.
func (d *consumerGroupDescription) writeText(w io.Writer) {
	fmt.Fprintf(w, "GROUP\t%s\nSTATE\t%s\nCOORDINATOR\t%d\nMEMBERS\t%d\n", usertext.Printable(d.Group), d.State,
		d.CoordinatorNodeID, len(d.Members))
	if len(d.Members) > 0 {
		fmt.Fprintln(w, "\nMEMBER-ID\tINSTANCE\tCLIENT-ID\tHOST\tPARTITIONS")
	}

	for _, m := range d.Members {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\n", usertext.Printable(m.ID), output.DashIfEmpty(m.GroupInstanceID),
			output.DashIfEmpty(m.ClientID), output.DashIfEmpty(m.Host), len(m.Partitions))
	}

	if len(d.Partitions) > 0 {
		fmt.Fprintln(w, "\nTOPIC\tPARTITION\tCURRENT-OFFSET\tLOG-END-OFFSET\tLAG\tLAG-SECONDS\tCAUSE\tMEMBER-ID")
	}

	var heldBack int64
	for _, p := range d.Partitions {
		if p.TotalLagRecords != nil && p.LagRecords != nil {
			heldBack += *p.TotalLagRecords - *p.LagRecords
			p.LogEndOffset = p.HighWatermark
			p.LagRecords = p.TotalLagRecords
			p.LagSeconds = p.TotalLagSeconds
		}

		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\t%s\t%s\n", p.Topic, p.Partition, formatOrDash(p.CommittedOffset),
			formatOrDash(p.LogEndOffset), formatOrDash(p.LagRecords), formatOrDash(p.LagSeconds),
			output.DashIfEmpty(p.LagCause), output.DashIfEmpty(p.MemberID))
	}

	if heldBack > 0 {
		fmt.Fprintf(w, "\nRecords that an open transaction holds back from read_committed consumers: %d\n", heldBack)
	}
	output.WriteHealthReasons(w, d.Notes)
}

func formatOrDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return fmt.Sprint(*n)
}
