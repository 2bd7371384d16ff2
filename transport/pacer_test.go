package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRateChangeAppliesToWaitingCallers(t *testing.T) {
	// After 1 s at 100 bytes per second, 900 of the 1,000 reserved bytes are left.
	for rate, want := range map[int]time.Duration{900: 2 * time.Second, 100: 10 * time.Second, 10: 91 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			limiter := &RateLimiter{BytesPerSecond: 100}
			began := time.Now()
			limiter.Reserve(1000)
			time.AfterFunc(time.Second, func() { limiter.setRate(rate) })

			if err := limiter.Wait(t.Context(), rate); err != nil || time.Since(began) != want {
				t.Errorf("Wait() with a change to %d bytes per second = %v after %v, want nil after %v",
					rate, err, time.Since(began), want)
			}
			if got := limiter.Reserve(0); got != time.Second {
				t.Errorf("Reserve() after %d bytes at that rate = %v, want 1s", rate, got)
			}
		})
	}
}
