package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// rebalanceTextRowsMax limits each list of moves or partitions in the text output.
const rebalanceTextRowsMax = 20

func newRebalanceCommand(o *cli.Options) *cobra.Command {
	var pause, resume, spreadTopics bool
	cmd := &cobra.Command{
		Use:   "rebalance [--pause | --resume | --spread-topics]",
		Short: "Show, pause or resume the automatic moves that balance the nodes",
		Long: `Show the plan and the progress of automatic rebalancing, which spreads replicas over
racks, moves them off full disks, and evens out each topic and the nodes' totals.
It also transfers leaders away from a node whose traffic stays well above its share.

Rebalancing is on in a new cluster. In a cluster that was upgraded from an earlier
release, it can be off until you pass --resume. The plan is shown in either case. Such
a cluster only suggests the moves that even out a topic, until you pass --spread-topics.

The text output lists the first 20 planned moves, and the JSON output the first 1000.`,
		Example: cli.FormatExamples(
			"mrctl cluster rebalance",
			"mrctl cluster rebalance --pause",
			"mrctl cluster rebalance --resume",
		),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if pause && resume {
				return cli.UsageError(errors.New("--pause cannot be used with --resume"))
			}
			if pause && spreadTopics {
				return cli.UsageError(errors.New("--pause cannot be used with --spread-topics"))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				var err error
				if spreadTopics {
					err = c.SpreadTopics(ctx)
				} else if pause || resume {
					err = c.SetRebalancing(ctx, resume)
				}
				if err != nil {
					return err
				}

				resp, err := c.DescribeRebalancing(ctx)
				if err != nil {
					return err
				}

				s := newRebalanceStatus(resp)
				if pause || resume || spreadTopics {
					// Report the state that the flag has just set. resp may still show
					// the old state if it comes from a node that cannot reach the metadata leader.
					s.Enabled = !pause
				}
				return o.PrintJSONOrText(cmd.OutOrStdout(), s, s.writeText)
			})
		},
	}

	cmd.Flags().BoolVar(&pause, "pause", false, "turn rebalancing off; the moves in progress finish")
	cmd.Flags().BoolVar(&resume, "resume", false, "turn rebalancing on")
	cmd.Flags().BoolVar(&spreadTopics, "spread-topics", false,
		"turn rebalancing on, and from now on also start the suggested moves")
	return cmd
}

type rebalanceStatus struct {
	Enabled               bool              `json:"enabled"`
	HasPlan               bool              `json:"has_plan"`
	MillisUntilMovesStart int64             `json:"wait_ms"`
	WaitingForNodes       []uint64          `json:"waiting_for_nodes"`
	RunningMoves          automaticMoves    `json:"running"`
	PlannedMoves          automaticMoves    `json:"planned"`
	SuggestedMoves        automaticMoves    `json:"suggested"`
	CompletedMoves        moveTotals        `json:"completed"`
	PinnedPartitions      []pinnedPartition `json:"pinned"`
	PinnedPartitionCount  uint32            `json:"pinned_count"`

	LeaderTraffic             []leaderTraffic   `json:"leader_traffic"`
	PlannedTransfers          []plannedTransfer `json:"planned_transfers"`
	MillisUntilTransfersStart int64             `json:"transfer_wait_ms"`
}

type leaderTraffic struct {
	NodeID         uint64 `json:"node"`
	BytesPerSecond uint64 `json:"bytes_per_second"`
}

type plannedTransfer struct {
	Topic          string `json:"topic"`
	Partition      uint32 `json:"partition"`
	SourceNodeID   uint64 `json:"from"`
	TargetNodeID   uint64 `json:"to"`
	BytesPerSecond uint64 `json:"bytes_per_second"`
}

type moveTotals struct {
	Count uint32 `json:"count"`
	Bytes uint64 `json:"bytes"`
}

func (t moveTotals) String() string {
	return fmt.Sprintf("%d (%s)", t.Count, units.FormatRoundedSize(float64(t.Bytes)))
}

type automaticMoves struct {
	moveTotals
	Moves []automaticMove `json:"moves"`
}

type automaticMove struct {
	Topic        string `json:"topic"`
	Partition    uint32 `json:"partition"`
	SourceNodeID uint64 `json:"from"`
	TargetNodeID uint64 `json:"to"`
	Bytes        uint64 `json:"bytes"`
	Reason       string `json:"reason"`
}

type pinnedPartition struct {
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
}

func newRebalanceStatus(r *multiraftv1.DescribeRebalancingResponse) *rebalanceStatus {
	s := &rebalanceStatus{
		Enabled:               r.GetEnabled(),
		HasPlan:               r.GetHasPlan(),
		MillisUntilMovesStart: r.GetWaitMs(),
		WaitingForNodes:       output.EmptyIfNil(r.GetWaitingForNodes()),
		RunningMoves:          newAutomaticMoves(r.GetRunning()),
		PlannedMoves:          newAutomaticMoves(r.GetPlanned()),
		SuggestedMoves:        newAutomaticMoves(r.GetSuggested()),
		CompletedMoves:        newAutomaticMoves(r.GetCompleted()).moveTotals,
		PinnedPartitions:      []pinnedPartition{},
		PinnedPartitionCount:  r.GetPinnedCount(),

		LeaderTraffic:             []leaderTraffic{},
		PlannedTransfers:          []plannedTransfer{},
		MillisUntilTransfersStart: r.GetTransferWaitMs(),
	}

	for _, n := range r.GetLeaderTraffic() {
		s.LeaderTraffic = append(s.LeaderTraffic, leaderTraffic{n.GetNodeId(), n.GetBytesPerSecond()})
	}
	for _, t := range r.GetPlannedTransfers() {
		s.PlannedTransfers = append(s.PlannedTransfers, plannedTransfer{
			t.GetTopic(), t.GetPartition(), t.GetFromNode(), t.GetToNode(), t.GetBytesPerSecond(),
		})
	}
	for _, p := range r.GetPinned() {
		s.PinnedPartitions = append(s.PinnedPartitions, pinnedPartition{p.GetTopic(), p.GetPartition()})
	}
	return s
}

func newAutomaticMoves(list *multiraftv1.AutomaticMoves) automaticMoves {
	all := automaticMoves{moveTotals{list.GetCount(), list.GetBytes()}, []automaticMove{}}
	for _, m := range list.GetMoves() {
		all.Moves = append(all.Moves, automaticMove{
			m.GetTopic(), m.GetPartition(), m.GetFromNode(), m.GetToNode(), m.GetBytes(),
			output.EnumName(m.GetReason(), "AUTOMATIC_MOVE_REASON_"),
		})
	}
	return all
}

// describeState returns a phrase for the user that describes what rebalancing is doing or
// waiting for.
func (s *rebalanceStatus) describeState() string {
	switch {
	case !s.HasPlan:
		return "no plan yet, because the metadata leader is new or unreachable"
	case s.PlannedMoves.Count == 0 && s.RunningMoves.Count == 0:
		return s.describeTransfers()
	case s.PlannedMoves.Count == 0:
		return "moving replicas"
	case !s.Enabled:
		return "paused; to start the planned moves, run mrctl cluster rebalance --resume"
	case len(s.WaitingForNodes) > 0:
		return fmt.Sprintf("waiting for nodes %v, which are unreachable or stopping", s.WaitingForNodes)
	case s.MillisUntilMovesStart > 0:
		return fmt.Sprintf("moves start in %v, unless a node joins, restarts or goes down",
			roundUpToSeconds(s.MillisUntilMovesStart))
	}
	return "moving replicas"
}

func (s *rebalanceStatus) describeTransfers() string {
	switch {
	case len(s.PlannedTransfers) == 0:
		return "nothing to move"
	case !s.Enabled:
		return "paused; to even out the leaders' traffic, run mrctl cluster rebalance --resume"
	}
	return fmt.Sprintf("leaders move in %v, if their traffic stays uneven",
		roundUpToSeconds(s.MillisUntilTransfersStart))
}

func roundUpToSeconds(millis int64) time.Duration {
	return (time.Duration(millis)*time.Millisecond + time.Second - 1).Truncate(time.Second)
}

func (s *rebalanceStatus) describeLeaderTraffic() string {
	var nodes []string
	for _, n := range s.LeaderTraffic {
		nodes = append(nodes, fmt.Sprintf("%s/s on node %d", units.FormatRoundedSize(float64(n.BytesPerSecond)),
			n.NodeID))
	}
	return cmp.Or(strings.Join(nodes, ", "), "not measured yet")
}

func (s *rebalanceStatus) writeText(w io.Writer) {
	onOrOff := "off"
	if s.Enabled {
		onOrOff = "on"
	}

	fmt.Fprintf(w, "Rebalancing:\t%s\nState:\t%s\n", onOrOff, s.describeState())
	if s.HasPlan {
		fmt.Fprintf(w, "Completed moves:\t%v\nRunning moves:\t%v\nPlanned moves:\t%v\n",
			s.CompletedMoves, s.RunningMoves.moveTotals, s.PlannedMoves.moveTotals)
		fmt.Fprintf(w, "Leader traffic:\t%s\n", s.describeLeaderTraffic())
	}

	if s.SuggestedMoves.Count > 0 {
		fmt.Fprintf(w, "Suggested moves:\t%v; to start them, run mrctl cluster rebalance --spread-topics\n",
			s.SuggestedMoves.moveTotals)
	}

	if s.PinnedPartitionCount > 0 {
		var names []string
		for _, p := range s.PinnedPartitions[:min(len(s.PinnedPartitions), rebalanceTextRowsMax)] {
			names = append(names, fmt.Sprintf("%s/%d", p.Topic, p.Partition))
		}
		if more := int(s.PinnedPartitionCount) - len(names); more > 0 {
			names = append(names, fmt.Sprintf("and %d more", more))
		}
		fmt.Fprintf(w, "Pinned partitions:\t%s\n", strings.Join(names, " "))
	}

	if s.RunningMoves.Count+s.PlannedMoves.Count+s.SuggestedMoves.Count > 0 {
		fmt.Fprintln(w, "\nTOPIC\tPARTITION\tFROM\tTO\tSIZE\tREASON\tSTATE")
		s.RunningMoves.writeRows(w, "running")
		s.PlannedMoves.writeRows(w, "planned")
		s.SuggestedMoves.writeRows(w, "suggested")
	}

	if len(s.PlannedTransfers) > 0 {
		fmt.Fprintln(w, "\nTOPIC\tPARTITION\tLEADER\tNEXT-LEADER\tTRAFFIC")
	}
	for _, t := range s.PlannedTransfers {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%s/s\n", t.Topic, t.Partition, t.SourceNodeID, t.TargetNodeID,
			units.FormatRoundedSize(float64(t.BytesPerSecond)))
	}
}

func (a automaticMoves) writeRows(w io.Writer, state string) {
	listed := a.Moves[:min(len(a.Moves), rebalanceTextRowsMax)]
	for _, m := range listed {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%s\t%s\t%s\n", m.Topic, m.Partition, m.SourceNodeID, m.TargetNodeID,
			units.FormatRoundedSize(float64(m.Bytes)), m.Reason, state)
	}
	if more := int(a.Count) - len(listed); more > 0 {
		fmt.Fprintf(w, "and %d more %s\n", more, state)
	}
}

func newUnpinCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "unpin TOPIC [PARTITION]",
		Short: "Let rebalancing move partitions that were moved manually",
		Long: `Let rebalancing move a partition again, or all partitions of a topic. A partition is
pinned after "mrctl partition move" or a Kafka partition reassignment.`,
		Example: cli.FormatExamples(
			"mrctl partition unpin orders 0",
			"mrctl partition unpin orders",
		),
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) > 2 {
				return cli.UsageError(fmt.Errorf("unexpected argument %q: %s takes only TOPIC and PARTITION",
					args[2], cmd.CommandPath()))
			}

			var partition uint32
			if len(args) == 2 {
				partition, err = parsePartition(args[1])
				if err != nil {
					return err
				}
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) (err error) {
				v := struct {
					Topic    string `json:"topic"`
					Unpinned uint32 `json:"unpinned"`
				}{Topic: args[0]}

				if len(args) == 2 {
					v.Unpinned, err = c.UnpinPartition(ctx, v.Topic, partition)
				} else {
					v.Unpinned, err = c.UnpinTopic(ctx, v.Topic)
				}

				if err != nil {
					return err
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), v, func(w io.Writer) {
					fmt.Fprintf(w, "TOPIC\tUNPINNED-PARTITIONS\n%s\t%d\n", v.Topic, v.Unpinned)
				})
			})
		},
	}
}
