package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
)

func TestQuotaMuteExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := new(conn), time.Now()
		c.queueChanged.L = &c.mu
		if c.mute(0) != (time.Time{}) {
			t.Error("a client without quota debt is muted")
		}
		c.mute(2 * time.Second)
		c.mute(time.Second)
		go func() {
			<-time.After(1500 * time.Millisecond)
			c.mute(time.Hour) // as the response to another request would
		}()
		if err := c.awaitQuota(t.Context()); err != nil || time.Since(began) != 1500*time.Millisecond+access.QuotaWaitMax {
			t.Errorf("it is read from after %v, %v", time.Since(began), err)
		}
	})
}
