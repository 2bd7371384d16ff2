package node

import "github.com/multiraftd/multiraftd/internal/schemarules"

// addSchemaValidationCounters adds series only for the topics that have had an invalid record.
func (f *nodeMetrics) addSchemaValidationCounters(set *metricSet) {
	invalid := set.getOrCreate(counter, "schema_invalid_records_total",
		"Records that failed schema validation. `mode` is `reject`, or `report` if they were stored.",
		[]string{"topic", "mode", "cause"})
	unchecked := set.getOrCreate(counter, "schema_unchecked_batches_total",
		"Batches that a topic in the mode `report` stored unchecked, because the check would have delayed them.",
		[]string{"topic"})
	if !f.actorsStarted.Load() {
		return
	}

	add := func(m *metric, count uint64, labelValues ...string) {
		if count > 0 {
			m.points = append(m.points, metricPoint{labelValues: labelValues, value: float64(count)})
		}
	}
	for _, t := range f.broker.InvalidRecords.Totals() {
		add(unchecked, t.UncheckedBatches, t.Topic)
		for cause := range schemarules.CauseCount {
			add(invalid, t.Rejected[cause], t.Topic, schemarules.RejectMode, cause.String())
			add(invalid, t.Reported[cause], t.Topic, schemarules.ReportMode, cause.String())
		}
	}
}
