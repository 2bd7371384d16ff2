package sweep

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdogTellsHangFromBusyMachine(t *testing.T) {
	for _, c := range []struct {
		name       string
		cpuPercent time.Duration
		want       bool
	}{
		{"blocked", 0, true},
		{"endless loop", 100, true},
		{"endless loop on a busy machine", 20, true},
		{"short seed on a busy machine", 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, done := time.Now(), make(chan struct{})
			defer time.AfterFunc(10*time.Minute, func() { close(done) }).Stop()

			used := func() time.Duration { return time.Hour + time.Since(start)*c.cpuPercent/100 }
			if got := awaitHang(done, time.Minute, used); got != c.want {
				t.Errorf("awaitHang(%s) = %v, want %v", c.name, got, c.want)
			}
		})
	}
}
