package node

import (
	"fmt"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

func TestMirrorGauges(t *testing.T) {
	status := &multiraftv1.ListMirrorsResponse{
		Topics: []*multiraftv1.MirroredTopic{
			{Name: "a", Promoted: true, Report: &multiraftv1.MirrorTopicReport{Lag: 1}},
			{Name: "b", ReportAgeMs: 2000, Report: &multiraftv1.MirrorTopicReport{Lag: 7, LagMs: 1500}},
			{Name: "c", Report: &multiraftv1.MirrorTopicReport{LagUnknown: true, LagMs: 70_000}},
		},
		Groups: []*multiraftv1.MirrorGroupReport{
			{State: multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY},
			{State: multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING, WaitingMs: 4000},
		},
		Problems: make([]*multiraftv1.HealthReason, 3),
	}
	for range mirrorSeriesMax {
		status.Topics = append(status.Topics, &multiraftv1.MirroredTopic{Name: "unreported"})
	}

	want := map[string]string{
		"mirror_lag_records":           "[b]7",
		"mirror_lag_seconds":           "[b]1.5[c]70",
		"mirror_report_age_seconds":    "[b]2[c]0" + strings.Repeat("[unreported]0", mirrorSeriesMax-2),
		"mirror_topics_without_series": "[]2",
		"mirror_offsets_age_seconds":   "[]4",
		"mirror_problems":              "[]3",
		"mirror_consumer_groups":       "[at_source]0[waiting]1[ready]1[moved]0[on_both_sides]0",
	}

	s := &scrapeSnapshot{routingTable: &dispatch.Table{}, mirrorStatus: status}
	for _, g := range mirrorGauges {
		var got strings.Builder
		g.collect(s, func(v float64, labels ...string) { fmt.Fprintf(&got, "%v%v", labels, v) })
		if got.String() != want[g.name] {
			t.Errorf("%s = %s, want %s", g.name, &got, want[g.name])
		}
	}
}
