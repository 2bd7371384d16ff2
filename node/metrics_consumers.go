package node

import "github.com/multiraftd/multiraftd/router/api"

// lagSeriesMax limits the (consumer group, topic) pairs that have lag metrics. The first pairs by
// name are exported, so that the set of series is stable. "mrctl consumer describe" shows all.
const lagSeriesMax = 1000

var lagLabels = []string{"consumer_group", "topic"}

// lagGauge builds a gauge with one series per consumer group and topic.
func lagGauge(value func(l *api.TopicLag) float64) func(*scrapeState, emitSeriesFunc) {
	return func(s *scrapeState, f emitSeriesFunc) {
		if s.routingTable == nil {
			return
		}
		all, _ := s.source.services.ConsumerLag()
		for i := range all[:min(len(all), lagSeriesMax)] {
			f(value(&all[i]), all[i].Group, all[i].Topic)
		}
	}
}

// countGroupsWithoutLag counts the consumer groups whose lag metrics are missing or incomplete.
// missing is the number of groups whose lag was not measured. The groups whose series exceed
// lagSeriesMax are added to it.
func countGroupsWithoutLag(all []api.TopicLag, missing int) int {
	last := ""
	for _, l := range all[min(len(all), lagSeriesMax):] {
		if l.Group != last {
			missing, last = missing+1, l.Group
		}
	}
	return missing
}
