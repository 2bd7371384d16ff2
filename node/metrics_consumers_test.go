package node

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/router/broker/lag"
)

// The metric consumer_groups_without_lag counts the running consumer groups whose lag is not
// exported: those beyond the limit on metric series, and those whose lag has not been measured.
func TestCountGroupsMissingLagMetrics(t *testing.T) {
	var all []lag.TopicLag
	// Add 5 more (consumer group, topic) pairs than the limit, with two topics per consumer group.
	for i := range consumerLagSeriesMax + 5 {
		all = append(all, lag.TopicLag{Group: fmt.Sprint("g", i/2), Topic: fmt.Sprint("t", i%2), IsRunning: true})
	}
	all = append(all, lag.TopicLag{Group: "finished", Topic: "t0"})

	if n := countGroupsMissingLagMetrics(all[:consumerLagSeriesMax], 0); n != 0 {
		t.Errorf("countGroupsMissingLagMetrics(within the series limit) = %d, want 0", n)
	}
	if n := countGroupsMissingLagMetrics(all, 7); n != 3+7 {
		t.Errorf("countGroupsMissingLagMetrics(3 over the limit, 7 unmeasured) = %d, want 10", n)
	}
}
