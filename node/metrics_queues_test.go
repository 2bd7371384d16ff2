package node

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

func TestQueueGauges(t *testing.T) {
	s := &scrapeSnapshot{
		routingTable: &dispatch.Table{},
		queueReport:  health.QueueReport{NowMillis: 9000, Warnings: map[string]int{"records_lost": 2, "dead_limit": 0}},
	}
	add := func(name string, p *multiraftv1.QueuePartition) {
		g := &metadata.ShareGroup{ShareGroup: &metav1.ShareGroup{Name: name}}
		s.queueReport.Partitions = append(s.queueReport.Partitions, health.QueuePartition{Group: g, QueuePartition: p})
	}

	for _, oldest := range []int64{7500, 8000} {
		add("a", &multiraftv1.QueuePartition{
			Topic: "t", Waiting: 1, Locked: 2, Delayed: 3, Dead: 4, DeadLettered: 5, DeadDropped: 6, Deleted: 7,
			DueMs: oldest,
		})
	}
	add("a", &multiraftv1.QueuePartition{Topic: "u"})
	for i := range metadata.ShareGroupsMax - 1 {
		add(fmt.Sprint("b", i), &multiraftv1.QueuePartition{Topic: "u"})
	}

	wants := map[string]struct {
		prefix string
		series int
	}{
		"queue_records":               {"[a t waiting]2 [a t locked]4 [a t delayed]6 [a t dead]8 ", 4000},
		"queue_removed_records":       {"[a t dead_lettered]10 [a t dead_dropped]12 [a t deleted]14 ", 3000},
		"queue_lag_seconds":           {"[a t]1.5 [a u]0 [b0 u]0 ", 1000},
		"queue_topics_without_series": {"[]9001 ", 1},
		"queue_warnings":              {"[dead_limit]0 [records_lost]2 ", 2},
	}
	for _, g := range queueGauges {
		var series []string
		g.collect(s, func(v float64, labels ...string) { series = append(series, fmt.Sprintf("%v%v ", labels, v)) })

		got := strings.Join(series, "")
		if want := wants[g.name]; !strings.HasPrefix(got, want.prefix) || len(series) != want.series {
			t.Errorf("%s = %.100s with %d series, want %+v", g.name, got, len(series), want)
		}
	}
}
