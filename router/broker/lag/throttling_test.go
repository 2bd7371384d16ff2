package lag

import (
	"testing"
	"time"
)

func TestQuotaLimitsOnlyConsumerThatUsesAllOfIt(t *testing.T) {
	for _, c := range []struct {
		name         string
		wait, period time.Duration
		idleAfter    time.Duration
		want         bool
	}{
		{"fetches as soon as it may", 4 * time.Second, 4010 * time.Millisecond, 0, true},
		{"short waits between round trips", 5 * time.Millisecond, 15 * time.Millisecond, 0, true},
		{"uses half of its quota in bursts", time.Second, 2 * time.Second, 0, false},
		{"its quota was raised", time.Second, time.Second, 10 * time.Second, false},
	} {
		var throttling Throttling
		now := time.Now()
		for end := now.Add(time.Minute); now.Before(end); now = now.Add(c.period) {
			throttling.Record(now, c.wait)
		}

		if got := throttling.isLimiting(now.Add(c.idleAfter)); got != c.want {
			t.Errorf("%s: isLimiting() = %v at a share of %.2f, want %v", c.name, got, throttling.share, c.want)
		}
	}
}
