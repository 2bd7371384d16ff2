package client_test

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// An idle Transactor keeps its transactional ID. A Transactor whose ID has expired does not take it
// back, because it may have been fenced before the expiry.
func TestTransactionalIDExpiry(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 8*24*time.Hour+time.Hour, func(t *testing.T) {
		cluster := nodes.Start(t, 1)
		f := &transactionFixture{t, t.Context(), cluster, cluster.Client(client.Config{}), "idle"}
		_, _, err := f.client.CreateTopic(f.ctx, f.name, 1, 1)
		testkit.Must(t, err)

		// A rejection makes a Transactor retry rarely, which keeps the simulated days cheap.
		var isDown, isCutOff atomic.Bool
		denied := f.nodeError(client.NotAllowed, "denied")
		rejectWhile := func(condition *atomic.Bool) func(func() error) error {
			return func(send func() error) error {
				if condition.Load() {
					return denied
				}
				return send()
			}
		}

		idle := f.newTransactor(onRPC("EndTransaction", rejectWhile(&isDown)))

		// The node would accept a second InitTransactions.
		var hasStarted atomic.Bool
		fenced, err := f.newClient(
			onRPC("EndTransaction", rejectWhile(&isCutOff)), onRPC("InitTransactions", rejectWhile(&hasStarted)),
		).NewTransactor(f.ctx, "expiring", client.TransactorConfig{})
		testkit.Must(t, err)
		defer fenced.Close()

		hasStarted.Store(true)
		isCutOff.Store(true)

		req := &v1.InitTransactionsRequest{TransactionalId: "expiring", TimeoutMs: 1000}
		successor, err := v1.NewTransactionServiceClient(f.dial()).InitTransactions(f.ctx, req)
		testkit.Must(t, err)

		for range 2 {
			isDown.Store(true)
			cluster.Stop(1)
			testkit.AdvanceClock(t, 4*24*time.Hour)

			cluster.Start(1)
			isDown.Store(false)
			testkit.AdvanceClock(t, 2*time.Minute)
		}

		testkit.Eventually(t, "the transactional ID has expired", func() error {
			_, err := f.client.DescribeTransaction(f.ctx, "expiring")
			if !errors.Is(err, client.UnknownTransactionalID) {
				return fmt.Errorf("DescribeTransaction() = %v, want UnknownTransactionalID", err)
			}
			return nil
		})

		f.ctx = testkit.Context(t)
		isCutOff.Store(false)
		wantOutcome(t, "Do() after 8 idle days", idle.Do(f.ctx, f.appendInTransaction), nil, false)
		wantOutcome(t, "Do() with an expired ID", fenced.Do(f.ctx, f.appendInTransaction), client.ProducerFenced, false)

		// The Go client of an earlier release sends this request to continue after 7 idle days.
		req.Producer = successor.GetProducer()
		_, err = v1.NewTransactionServiceClient(f.dial()).InitTransactions(f.ctx, req)
		if err != nil {
			t.Errorf("InitTransactions(expired producer) = %v, want nil", err)
		}

		restarted, err := f.client.NewTransactor(f.ctx, "expiring", client.TransactorConfig{})
		testkit.Must(t, err)
		defer restarted.Close()
		wantOutcome(t, "Do() of a new Transactor", restarted.Do(f.ctx, f.appendInTransaction), nil, false)
	})
}

// A program that drops a Transactor without Close must not keep its transactional ID for ever.
func TestTransactorDroppedWithoutClose(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 8*time.Hour, func(t *testing.T) {
		cluster := nodes.Start(t, 1)
		f := &transactionFixture{t: t, cluster: cluster}
		var renewals atomic.Int64
		c := f.newClient(onRPC("EndTransaction", func(func() error) error {
			renewals.Add(1)
			return f.nodeError(client.NotAllowed, "denied")
		}))
		_, _, err := c.CreateTopic(t.Context(), "t", 1, 1) // waits until the cluster is ready
		testkit.Must(t, err)
		_, err = c.NewTransactor(t.Context(), "dropped", client.TransactorConfig{})
		testkit.Must(t, err)

		cluster.Stop(1)
		runtime.GC()
		testkit.AdvanceClock(t, 7*time.Hour)
		if n := renewals.Load(); n != 0 {
			t.Errorf("renewal attempts = %d, want 0", n)
		}
	})
}
