package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
)

func TestFetchQuotaThrottleExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &conn{throttling: new(broker.Throttling)}
		began := time.Now()
		c.pendingRequestsChanged.L = &c.mu
		if c.pauseReading(0) != (time.Time{}) {
			t.Error("pauseReading(0) returned a deadline, want the zero time")
		}

		c.pauseReading(2 * time.Second)
		c.pauseReading(time.Second)
		go func() {
			<-time.After(1500 * time.Millisecond)
			c.pauseReading(time.Hour) // simulates a second Fetch that exceeds the quota
		}()

		err := c.awaitQuotas(t.Context())
		if err != nil || time.Since(began) != 1500*time.Millisecond+access.ThrottleWaitMax {
			t.Errorf("awaitQuotas() = %v after %v, want nil after %v",
				err, time.Since(began), 1500*time.Millisecond+access.ThrottleWaitMax)
		}
	})
}
