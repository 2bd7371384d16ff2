package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Neither the end of the context nor an earlier definite failure hides an unknown outcome.
func TestFlushReportsUnknownOutcome(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		cluster.SetRetryAfter(time.Minute)
		p := newTestProducer(t, c, "t", ProducerConfig{DeliveryTimeout: time.Second})
		ctx := testContext(t)

		cluster.SetFault(func(clienttest.Call) clienttest.Fault { return clienttest.NoLeader })
		ticket, err := p.Append(ctx, 0, Record{})
		testkit.Must(t, err)
		if _, err := ticket.Wait(ctx); !errors.Is(err, ErrTimedOut) {
			t.Fatalf("Wait() without a leader = %v, want ErrTimedOut", err)
		}

		cluster.SetFault(func(clienttest.Call) clienttest.Fault { return clienttest.UnknownStored })
		_, err = p.Append(ctx, 0, Record{})
		testkit.Must(t, err)

		canceled, cancel := context.WithCancel(ctx)
		cancel()
		if err := p.Flush(canceled); !errors.Is(err, OutcomeUnknown) || !errors.Is(err, context.Canceled) {
			t.Errorf("Flush(canceled context) = %v, want OutcomeUnknown and context.Canceled", err)
		}
		if err := p.Flush(ctx); !errors.Is(err, OutcomeUnknown) || !errors.Is(err, ErrTimedOut) {
			t.Errorf("Flush() = %v, want OutcomeUnknown and ErrTimedOut", err)
		}
	})
}
