package node

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/router/broker/health"
)

// queueSeriesMax limits the pairs of queue and topic that have their own metric series. The first
// pairs in name order are exported, so that the set of series is stable.
const queueSeriesMax = 1000

var queueGauges = []gaugeDefinition{
	{"queue_records",
		"Records of the queue that are waiting, locked, delayed or dead, in the topic's partitions that this " +
			"node leads.",
		[]string{"group", "topic", "state"}, queueGauge(func(t *queueTotals, f emitSeriesFunc) {
			f(float64(t.waiting), t.group, t.topic, "waiting")
			f(float64(t.locked), t.group, t.topic, "locked")
			f(float64(t.delayed), t.group, t.topic, "delayed")
			f(float64(t.dead), t.group, t.topic, "dead")
		})},
	{"queue_removed_records",
		"Records that have left the queue without being accepted since its last reset, in the topic's " +
			"partitions that this node leads. The cause is dead_lettered, dead_dropped or deleted.",
		[]string{"group", "topic", "cause"}, queueGauge(func(t *queueTotals, f emitSeriesFunc) {
			f(float64(t.deadLettered), t.group, t.topic, "dead_lettered")
			f(float64(t.deadDropped), t.group, t.topic, "dead_dropped")
			f(float64(t.deleted), t.group, t.topic, "deleted")
		})},
	{"queue_lag_seconds",
		"Age of the queue's oldest record that is neither finished nor dead, in the topic's partitions that " +
			"this node leads. A delayed job counts from its due time.",
		[]string{"group", "topic"}, queueGauge(func(t *queueTotals, f emitSeriesFunc) {
			f(float64(t.lagMillis)/1000, t.group, t.topic)
		})},
	{"queue_topics_without_series",
		"Pairs of queue and topic that have no record or lag metrics. " +
			"A node exports those metrics for at most 1,000 pairs, in name order.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(max(0, len(sumQueuePartitions(s.queueReport))-queueSeriesMax))
		})},
	{"queue_warnings",
		"Partitions of all queues that this node leads and that have a health note. The kind is records_lost, " +
			"unfinished_expiring, dead_expiring, dead_letters_failing, unfinished_limit or dead_limit. " +
			"The kind topic_recreated counts the topics of the cluster that a queue no longer reads.",
		[]string{"kind"}, func(s *scrapeSnapshot, f emitSeriesFunc) {
			for _, kind := range slices.Sorted(maps.Keys(s.queueReport.Warnings)) {
				f(float64(s.queueReport.Warnings[kind]), kind)
			}
		}},
}

// queueTotals holds a queue's counts in the partitions of one topic that this node leads.
type queueTotals struct {
	group, topic                       string
	waiting, locked, delayed, dead     int64
	deadLettered, deadDropped, deleted int64
	lagMillis                          int64
}

func sumQueuePartitions(report health.QueueReport) (all []*queueTotals) {
	var t *queueTotals
	for _, p := range report.Partitions {
		if t == nil || t.group != p.Group.GetName() || t.topic != p.GetTopic() {
			t = &queueTotals{group: p.Group.GetName(), topic: p.GetTopic()}
			all = append(all, t)
		}

		t.waiting += p.GetWaiting()
		t.locked += p.GetLocked()
		t.delayed += p.GetDelayed()
		t.dead += p.GetDead()
		t.deadLettered += p.GetDeadLettered()
		t.deadDropped += p.GetDeadDropped()
		t.deleted += p.GetDeleted()
		if p.GetDueMs() > 0 {
			t.lagMillis = max(t.lagMillis, report.NowMillis-p.GetDueMs())
		}
	}
	return all
}

// queueGauge builds a gauge with series for each pair of queue and topic.
func queueGauge(emit func(*queueTotals, emitSeriesFunc)) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		all := sumQueuePartitions(s.queueReport)
		for _, t := range all[:min(len(all), queueSeriesMax)] {
			emit(t, f)
		}
	}
}
