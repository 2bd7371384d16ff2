package node

import (
	"context"
	"time"
)

// untilNextMultiple returns the time until the next multiple of interval after origin.
//
// A node's periodic jobs share one origin, so their timers expire together. Waking an idle process
// costs more CPU time than any of these jobs does.
func untilNextMultiple(origin time.Time, interval time.Duration) time.Duration {
	return interval - time.Since(origin)%interval
}

// runPeriodically calls job at every multiple of interval after origin, until ctx is done. It skips
// the calls that fall due while job runs.
func runPeriodically(ctx context.Context, origin time.Time, interval time.Duration, job func()) {
	t := time.NewTimer(untilNextMultiple(origin, interval))
	defer t.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}

		job()
		t.Reset(untilNextMultiple(origin, interval))
	}
}
