package async

import (
	"context"
	"time"
)

// Sleep waits for d, and reports whether ctx is still active afterwards.
func Sleep(ctx context.Context, d time.Duration) bool {
	// In Go 1.26, the race detector can crash if two goroutines of a synctest bubble receive from
	// timers that have already expired.
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()

		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}

	// If the process was paused, the deadline may have passed although ctx is not done yet. A retry
	// would fail at once, and its timeout error would hide the cause of the failure.
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done()
	}
	return ctx.Err() == nil
}
