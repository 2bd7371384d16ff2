package node

import (
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/node/internal/metrics"
)

// addSchemaValidationCounters adds series only for the topics that have had an invalid record.
func (f *nodeMetrics) addSchemaValidationCounters(set *metrics.Set) {
	invalid := set.GetOrCreate(metrics.KindCounter, "schema_invalid_records_total",
		"Records that failed schema validation. `mode` is `reject`, or `report` if they were stored.",
		[]string{"topic", "mode", "cause"})
	unchecked := set.GetOrCreate(metrics.KindCounter, "schema_unchecked_batches_total",
		"Batches that a topic in the mode `report` stored unchecked, because the check would have delayed them.",
		[]string{"topic"})
	if !f.actorsStarted.Load() {
		return
	}

	add := func(m *metrics.Metric, count uint64, labelValues ...string) {
		if count > 0 {
			m.Points = append(m.Points, metrics.Point{LabelValues: labelValues, Value: float64(count)})
		}
	}
	for _, t := range f.broker.InvalidRecords.Totals() {
		add(unchecked, t.UncheckedBatches, t.Topic)
		for cause := range topicsetting.CauseCount {
			add(invalid, t.Rejected[cause], t.Topic, topicsetting.RejectMode, cause.String())
			add(invalid, t.Reported[cause], t.Topic, topicsetting.ReportMode, cause.String())
		}
	}
}
