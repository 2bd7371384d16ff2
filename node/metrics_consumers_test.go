package node

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/router/api"
)

// The metric consumer_groups_without_lag counts the consumer groups whose lag is not exported. It
// must include those beyond the limit on metric series, and those whose lag has not been measured.
func TestCountGroupsMissingLagMetrics(t *testing.T) {
	var all []api.TopicLag
	// Add 5 more (consumer group, topic) pairs than the limit, with two topics per consumer group.
	for i := range consumerLagSeriesMax + 5 {
		all = append(all, api.TopicLag{Group: fmt.Sprint("g", i/2), Topic: fmt.Sprint("t", i%2)})
	}
	if n := countGroupsMissingLagMetrics(all[:consumerLagSeriesMax], 0); n != 0 {
		t.Errorf("%d are missing where there is room for all", n)
	}
	if n := countGroupsMissingLagMetrics(all, 7); n != 3+7 {
		t.Errorf("got %d groups without lag, want 3 over the limit and 7 not yet surveyed", n)
	}
}
