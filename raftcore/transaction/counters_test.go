package transaction

import (
	"maps"
	"sync/atomic"
	"testing"
)

func TestCountersAreExported(t *testing.T) {
	var c Counters
	for i, counter := range []*atomic.Uint64{
		&c.Committed, &c.Aborted, &c.TimedOut, &c.AbortedByOperator, &c.Orphaned, &c.ExpiredIDs, &c.RejectedByLimit,
	} {
		counter.Store(uint64(i + 1))
	}

	got := map[string]uint64{}
	c.Each(func(name, _, value, _ string, v uint64) { got[name+" "+value] = v })
	want := map[string]uint64{
		"transactions_ended_total committed":           1,
		"transactions_ended_total aborted":             2,
		"transactions_ended_total timed_out":           3,
		"transactions_ended_total aborted_by_operator": 4,
		"transactions_orphaned_total ":                 5,
		"transactional_ids_expired_total ":             6,
		"transaction_requests_over_limit_total ":       7,
	}
	if !maps.Equal(got, want) {
		t.Errorf("Counters.Each() reported %v, want %v", got, want)
	}
}
