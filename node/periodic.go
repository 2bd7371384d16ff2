package node

import (
	"context"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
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

// startupPollInterval returns the pause before the next check for a step of the startup. The pause
// grows with the time already waited, up to limit. A quick step is thus noticed quickly, and a long
// wait costs little.
func startupPollInterval(waited, limit time.Duration) time.Duration {
	return min(max(time.Millisecond, waited/16), limit)
}

// awaitStartupStep polls isDone until it returns true. It returns false if ctx is done first.
func awaitStartupStep(ctx context.Context, isDone func() bool) bool {
	for began := time.Now(); !isDone(); {
		if !async.Sleep(ctx, startupPollInterval(time.Since(began), registrationCheckInterval)) {
			return false
		}
	}
	return true
}
