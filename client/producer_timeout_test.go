package client

import (
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// expireDeliveryTimeoutBetweenRetries expires the delivery timeout of p's only batch at a moment
// when the batch has been rejected and is not in flight. A real timeout could also expire during an
// attempt, which makes the outcome unknown.
func expireDeliveryTimeoutBetweenRetries(t *testing.T, p *Producer) {
	t.Helper()
	testkit.Eventually(t, "the batch waits for a retry", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		q := p.activeQueues[0]
		if q.lastErr == nil || q.oldestPendingBatch().inFlightSender != nil {
			return false
		}
		p.enforceTimeouts(q, q.deliveryTimeoutStart.Add(p.cfg.DeliveryTimeout))
		return true
	})
}

func TestProducerTimeoutIncludesCause(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// Map order does not matter.
		for fault, cause := range map[clienttest.Fault]error{
			clienttest.NoLeader: NoLeader,
			clienttest.DiskFull: DiskFull,
		} {
			cluster, c := startCluster(t, 1)
			cluster.CreateTopic("t", 1)
			cluster.SetFault(func(clienttest.Call) clienttest.Fault { return fault })
			p := newTestProducer(t, c, "t", ProducerConfig{DeliveryTimeout: time.Hour})
			ticket, err := p.Append(testContext(t), 0, Record{})
			testkit.Must(t, err)
			expireDeliveryTimeoutBetweenRetries(t, p)
			if _, err := ticket.Wait(testContext(t)); !errors.Is(err, cause) || !errors.Is(err, ErrTimedOut) {
				t.Errorf("Wait() after the delivery timeout = %v, want ErrTimedOut caused by %v", err, cause)
			}
		}
	})
}

func TestProducerTimeoutEndsFlush(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		cluster.MoveLeader("t", 0, 0)
		p := newTestProducer(t, c, "t", ProducerConfig{DeliveryTimeout: 50 * time.Millisecond})
		_, err := p.Append(testContext(t), 0, Record{})
		testkit.Must(t, err)

		// The outcome is unknown if an attempt is in flight when the timeout expires.
		if err := p.Flush(testContext(t)); !errors.Is(err, ErrTimedOut) && !errors.Is(err, OutcomeUnknown) {
			t.Errorf("Flush() without a leader = %v, want ErrTimedOut or OutcomeUnknown", err)
		}
	})
}
