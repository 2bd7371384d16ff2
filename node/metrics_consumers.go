package node

import (
	"github.com/multiraftd/multiraftd/router/broker/lag"
)

// consumerLagSeriesMax limits the (consumer group, topic) pairs that have lag metrics. The pairs are
// exported in the order of ConsumerLag, which lists running consumer groups first. "mrctl consumer
// describe" shows the lag of all pairs.
const consumerLagSeriesMax = 1000

var consumerLagLabels = []string{"consumer_group", "topic"}

// consumerLagGauge builds a gauge with one series per consumer group and topic.
func consumerLagGauge(value func(l *lag.TopicLag) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		if s.routingTable == nil {
			return
		}
		all, _ := s.nodeMetrics.broker.ConsumerGroups.ConsumerLag()
		for i := range all[:min(len(all), consumerLagSeriesMax)] {
			f(value(&all[i]), all[i].Group, all[i].Topic)
		}
	}
}

// countGroupsMissingLagMetrics counts the running consumer groups whose lag metrics are missing or
// incomplete. It adds two numbers:
//
//   - The running consumer groups that have series beyond the limit consumerLagSeriesMax.
//   - The unmeasured parameter: the number of running consumer groups whose lag has not been measured.
func countGroupsMissingLagMetrics(all []lag.TopicLag, unmeasured int) int {
	last := ""
	for _, l := range all[min(len(all), consumerLagSeriesMax):] {
		if l.IsRunning && l.Group != last {
			unmeasured, last = unmeasured+1, l.Group
		}
	}
	return unmeasured
}
