package mirror

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/mirror"
	"github.com/multiraftd/multiraftd/internal/quote"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type status struct {
	Topics        []topicStatus         `json:"topics"`
	SkippedTopics []string              `json:"skipped_topics"`
	Groups        []groupStatus         `json:"groups"`
	Problems      []output.HealthReason `json:"problems"`
	Notes         []output.HealthReason `json:"notes"`
}

type topicStatus struct {
	Topic           string  `json:"topic"`
	State           string  `json:"state"` // following or promoted
	Partitions      uint32  `json:"partitions"`
	SourceClusterID string  `json:"source_cluster_id"`
	Cut             []int64 `json:"cut"`
	Forced          bool    `json:"forced"`
	Faults          []fault `json:"faults"`
	// The remaining fields are null without a report from the copier.
	Lag             *int64 `json:"lag"`
	LagMillis       *int64 `json:"lag_ms"`
	RemainingMillis *int64 `json:"remaining_ms"`
	ReportAgeMillis *int64 `json:"report_age_ms"`
}

type fault struct {
	Partition uint32 `json:"partition"`
	Kind      string `json:"kind"` // missed or diverged
	From      int64  `json:"from_offset"`
	To        int64  `json:"to_offset"` // exclusive
}

type groupStatus struct {
	Group string `json:"group"`
	State string `json:"state"`
}

func newStatus(resp *multiraftv1.ListMirrorsResponse) status {
	s := status{
		Topics:        newTopicStatuses(resp.GetTopics()),
		SkippedTopics: []string{},
		Groups:        []groupStatus{},
		Problems:      output.ConvertHealthReasons(resp.GetProblems()),
		Notes:         output.ConvertHealthReasons(resp.GetNotes()),
	}

	for _, t := range resp.GetSkippedTopics() {
		s.SkippedTopics = append(s.SkippedTopics, t.GetName())
	}
	for _, g := range resp.GetGroups() {
		s.Groups = append(s.Groups, groupStatus{g.GetGroup(), output.EnumName(g.GetState(), "MIRROR_GROUP_STATE_")})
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
			kind := "missed"
			if f.GetDiverged() {
				kind = "diverged"
			}
			s.Faults = append(s.Faults, fault{f.GetPartition(), kind, f.GetFromOffset(), f.GetToOffset()})
		}

		if r := t.GetReport(); r != nil {
			s.Lag = &r.Lag
			s.LagMillis = &r.LagMs
			s.RemainingMillis = r.RemainingMs
			s.ReportAgeMillis = &t.ReportAgeMs
		}
		all = append(all, s)
	}
	return all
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
have been copied. The copier reports every 5 seconds.`,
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
	fmt.Fprintln(w, "TOPIC\tSTATE\tPARTITIONS\tCOPIED\tLAG\tTIME-LAG\tREMAINING")
	for _, t := range topics {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", t.GetName(), stateOf(t), t.GetPartitions(), formatProgress(t))
	}
	for _, name := range s.SkippedTopics {
		fmt.Fprintf(w, "%s\tskipped\t-\t-\t-\t-\t-\n", quote.Printable(name))
	}

	if len(s.Groups) > 0 {
		fmt.Fprintln(w, "\nGROUP\tSTATE")
	}
	for _, g := range s.Groups {
		fmt.Fprintf(w, "%s\t%s\n", quote.Printable(g.Group), g.State)
	}

	output.WriteHealthReasons(w, slices.Concat(s.Problems, s.Notes))
}

func formatProgress(t *multiraftv1.MirroredTopic) string {
	r := t.GetReport()
	switch {
	case t.GetPromoted():
		return "-\t-\t-\t-"
	case !mirror.HasCurrentReport(t):
		return "unknown\tunknown\tunknown\t-"
	}

	remaining := "-"
	if r.RemainingMs != nil {
		remaining = formatMillis(r.GetRemainingMs())
	}
	return fmt.Sprintf("%s\t%d\t%s\t%s",
		mirror.FormatCopiedShare(r.GetLag(), r.GetSourceOffsets()), r.GetLag(), formatMillis(r.GetLagMs()), remaining)
}

func formatMillis(millis int64) string {
	return (time.Duration(millis) * time.Millisecond).Round(time.Second).String()
}
