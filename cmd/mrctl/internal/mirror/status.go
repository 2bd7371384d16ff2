package mirror

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type status struct {
	Topics         []topicStatus         `json:"topics"`
	SkippedTopics  []string              `json:"skipped_topics"`
	ExcludedTopics []string              `json:"excluded_topics"`
	Groups         []groupStatus         `json:"groups"`
	Problems       []output.HealthReason `json:"problems"`
	Notes          []output.HealthReason `json:"notes"`
}

type topicStatus struct {
	Topic           string  `json:"topic"`
	State           string  `json:"state"` // following or promoted
	Partitions      uint32  `json:"partitions"`
	SourceClusterID string  `json:"source_cluster_id"`
	Cut             []int64 `json:"cut"`
	Forced          bool    `json:"forced"`
	Faults          []fault `json:"faults"`
	// Obstacles lists what would prevent a safe promotion, according to the copier's report.
	// In the result of a forced promotion, it lists what was given up.
	Obstacles []output.HealthReason `json:"obstacles"`
	// The remaining fields are null without a report from the copier. Lag is also null if the copier
	// cannot reach the source.
	OffsetsAgeMillis *int64 `json:"offsets_age_ms"`
	Lag              *int64 `json:"lag"`
	LagMillis        *int64 `json:"lag_ms"`
	RemainingMillis  *int64 `json:"remaining_ms"`
	ReportAgeMillis  *int64 `json:"report_age_ms"`
}

type fault struct {
	Partition uint32 `json:"partition"`
	Kind      string `json:"kind"` // missed, diverged, compacted or skipped
	From      int64  `json:"from_offset"`
	To        int64  `json:"to_offset"` // exclusive
}

type groupStatus struct {
	Group         string `json:"group"`
	State         string `json:"state"`
	WaitingReason string `json:"waiting_reason"` // empty unless the state is waiting
	WaitingMillis int64  `json:"waiting_ms"`
}

func newStatus(resp *multiraftv1.ListMirrorsResponse) status {
	s := status{
		Topics:         newTopicStatuses(resp.GetTopics()),
		SkippedTopics:  []string{},
		ExcludedTopics: output.EmptyIfNil(resp.GetExcludedTopics()),
		Groups:         []groupStatus{},
		Problems:       output.ConvertHealthReasons(resp.GetProblems()),
		Notes:          output.ConvertHealthReasons(resp.GetNotes()),
	}

	for _, t := range resp.GetSkippedTopics() {
		s.SkippedTopics = append(s.SkippedTopics, t.GetName())
	}
	for _, g := range resp.GetGroups() {
		state := output.EnumName(g.GetState(), "MIRROR_GROUP_STATE_")
		s.Groups = append(s.Groups, groupStatus{g.GetGroup(), state, g.GetWaitingReason(), g.GetWaitingMs()})
	}
	return s
}

func newTopicStatuses(topics []*multiraftv1.MirroredTopic) []topicStatus {
	all := []topicStatus{}
	for _, t := range topics {
		s := topicStatus{
			Topic:           t.GetName(),
			State:           stateOf(t),
			Partitions:      t.GetPartitions(),
			SourceClusterID: t.GetSource().GetClusterId(),
			Cut:             output.EmptyIfNil(t.GetCut()),
			Forced:          t.GetForced(),
			Faults:          []fault{},
		}

		for _, f := range t.GetFaults() {
			s.Faults = append(s.Faults, fault{f.GetPartition(), kindOf(f), f.GetFromOffset(), f.GetToOffset()})
		}

		s.Obstacles = toHealthReasons(safety.Assess(t, nil).Obstacles())
		if r := t.GetReport(); r != nil {
			if !r.GetLagUnknown() {
				s.Lag = &r.Lag
			}
			s.OffsetsAgeMillis = r.OffsetsAgeMs
			s.LagMillis = &r.LagMs
			s.RemainingMillis = r.RemainingMs
			s.ReportAgeMillis = &t.ReportAgeMs
		}
		all = append(all, s)
	}
	return all
}

func toHealthReasons(risks safety.Risks) []output.HealthReason {
	var reasons []*multiraftv1.HealthReason
	for _, r := range risks {
		reasons = append(reasons, r.Reason())
	}
	return output.ConvertHealthReasons(reasons)
}

func kindOf(f *multiraftv1.MirrorFault) string {
	switch {
	case f.GetDiverged():
		return "diverged"
	case f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_UNSPECIFIED:
		return "missed"
	}
	return output.EnumName(f.GetCause(), "MIRROR_GAP_CAUSE_")
}

func stateOf(t *multiraftv1.MirroredTopic) string {
	if t.GetPromoted() {
		return "promoted"
	}
	return "following"
}

func newStatusCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the lag and errors of mirrored topics, and the consumer groups that are ready to move",
		Long: `Show the lag and errors of mirrored topics, and the consumer groups that are ready to move.

A consumer group is ready when it has no members at the source, and its last offsets
have been copied. OBSTACLE shows the first thing that would prevent a safe promotion.
The copier reports every 5 seconds; "mrctl mirror promote --dry-run" reads both clusters.`,
		Example: cli.FormatExamples("mrctl mirror status", "mrctl mirror status -o json"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.Mirrors().List(ctx)
				if err != nil {
					return err
				}

				s := newStatus(resp)
				return o.PrintJSONOrText(cmd.OutOrStdout(), s, func(w io.Writer) { s.writeText(w, resp.GetTopics()) })
			})
		},
	}
}

func (s *status) writeText(w io.Writer, topics []*multiraftv1.MirroredTopic) {
	fmt.Fprintln(w, "TOPIC\tSTATE\tPARTITIONS\tCOPIED\tLAG\tTIME-LAG\tREMAINING\tOBSTACLE")
	for i, t := range topics {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", t.GetName(), stateOf(t), t.GetPartitions(), formatProgress(t),
			s.Topics[i].formatObstacle())
	}
	for _, name := range s.SkippedTopics {
		fmt.Fprintf(w, "%s\tskipped\t-\t-\t-\t-\t-\t-\n", usertext.Printable(name))
	}
	for _, name := range s.ExcludedTopics {
		fmt.Fprintf(w, "%s\texcluded\t-\t-\t-\t-\t-\t-\n", usertext.Printable(name))
	}

	if len(s.Groups) > 0 {
		fmt.Fprintln(w, "\nGROUP\tSTATE")
	}
	for _, g := range s.Groups {
		fmt.Fprintf(w, "%s\t%s", usertext.Printable(g.Group), g.State)
		if g.WaitingReason != "" {
			fmt.Fprintf(w, " for %s: %s", formatMillis(g.WaitingMillis), usertext.Printable(g.WaitingReason))
		}
		fmt.Fprintln(w)
	}

	output.WriteHealthReasons(w, slices.Concat(s.Problems, s.Notes))
}

// formatObstacle returns the first obstacle, without the name of the topic.
func (t *topicStatus) formatObstacle() string {
	if len(t.Obstacles) == 0 {
		return "none"
	}
	return usertext.Printable(strings.TrimPrefix(t.Obstacles[0].Problem, "mirrored topic "+t.Topic+" "))
}

func formatProgress(t *multiraftv1.MirroredTopic) string {
	r := t.GetReport()
	switch {
	case t.GetPromoted():
		return "-\t-\t-\t-"
	case !safety.HasCurrentReport(t):
		return "unknown\tunknown\tunknown\t-"
	case r.GetLagUnknown():
		return fmt.Sprintf("unknown\tunknown\t%s\t-", formatMillis(r.GetLagMs()))
	}

	remaining := "-"
	if r.RemainingMs != nil {
		remaining = formatMillis(r.GetRemainingMs())
	}
	return fmt.Sprintf("%s\t%d\t%s\t%s",
		copier.FormatCopiedShare(r.GetLag(), r.GetSourceOffsets()), r.GetLag(), formatMillis(r.GetLagMs()), remaining)
}

func formatMillis(millis int64) string {
	return (time.Duration(millis) * time.Millisecond).Round(time.Second).String()
}
