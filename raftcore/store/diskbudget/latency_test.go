package diskbudget

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBudgetPausesWhileCommitsAreSlow(t *testing.T) {
	for _, c := range []struct {
		priority      Priority
		latency, idle time.Duration
		want          time.Duration // for 6 steps of 1 ms, after which the window still holds only one
	}{
		{Normal, 2 * time.Millisecond, 0, 6 * time.Millisecond},
		{Normal, 10 * time.Millisecond, 0, 26 * time.Millisecond},
		{Consumer, 10 * time.Millisecond, 0, 6 * time.Millisecond},
		{Urgent, 10 * time.Millisecond, 0, 6 * time.Millisecond},
		{Normal, 10 * time.Millisecond, 2 * time.Second, 6 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New()
			for _, latency := range []time.Duration{2 * time.Millisecond, c.latency} {
				for range 50 {
					timer := b.StartSync()
					<-time.After(latency)
					timer.Stop(0)
				}
			}
			<-time.After(c.idle)

			disk, start := &queuedDisk{latency: time.Millisecond}, time.Now()
			for range 6 {
				if err := disk.runStep(b, c.priority); err != nil {
					t.Fatal(err)
				}
			}

			if got := time.Since(start); got != c.want {
				t.Errorf("%+v: the steps took %v on the fake clock", c, got)
			}
		})
	}
}
