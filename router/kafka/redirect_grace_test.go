package kafka

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRedirectGraceNeedsActiveProducer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s Server
		expectWait := func(when string, want time.Duration) {
			start := time.Now()
			s.WaitForRedirects(t.Context())
			if got := time.Since(start); got != want {
				t.Errorf("WaitForRedirects() %s took %v, want %v", when, got, want)
			}
		}

		expectWait("without transactions", 0)

		c := conn{listener: &listener{server: &s}}
		c.NoteTransaction()
		expectWait("after a transaction", redirectGrace)

		s.lastTransactionAt.Store(new(time.Now().Add(-2 * producerActiveTime)))
		expectWait("with an idle producer", 0)
	})
}
