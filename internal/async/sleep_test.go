package async

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// With the race detector, this test crashes if Sleep uses a timer that has already expired.
func TestForWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		canceled, cancel := context.WithCancel(t.Context())
		cancel()

		var wg sync.WaitGroup
		for _, d := range []time.Duration{0, 0, -1, -time.Hour} {
			wg.Go(func() {
				for range 10_000 {
					if !Sleep(t.Context(), d) || Sleep(canceled, d) {
						t.Errorf("For(%v) does not report whether its context is active", d)
						return
					}
				}
			})
		}
		wg.Wait()
	})
}
