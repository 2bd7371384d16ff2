package cost

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// client sends requests to one leader, which responds in order.
type client interface {
	// send sends the next request.
	send() error
	// receive waits until the oldest request in flight has succeeded.
	receive() error
}

// load sends a workload's requests to the leaders of multiraftd or of the floor.
type load struct {
	workload workload
	clients  []client
}

// run sends at least the given number of batches, in equal shares per leader. It returns the
// latency of every request.
func (l *load) run(batches int) ([]time.Duration, error) {
	step := l.workload.batchesPerRequest * len(l.clients)
	requests := (batches + step - 1) / step
	return l.runWhile(func(sent int) bool { return sent < requests })
}

// runWhile sends requests to each leader until hasMore returns false. hasMore receives the number of
// requests that the leader has been sent, and must be safe for concurrent use.
func (l *load) runWhile(hasMore func(sent int) bool) ([]time.Duration, error) {
	return l.runClients(func(i int) ([]time.Duration, error) {
		return pipeline(l.clients[i], l.workload.requestsInFlight, hasMore)
	})
}

// runAtRate sends one request per interval, through each client in turn. A request that has to wait
// for its client's previous response counts that wait as latency.
func (l *load) runAtRate(ctx context.Context, requests int, interval time.Duration) ([]time.Duration, error) {
	began := time.Now()
	return l.runClients(func(i int) (latencies []time.Duration, err error) {
		for n := i; n < requests; n += len(l.clients) {
			start := began.Add(time.Duration(n) * interval)
			if wait := time.Until(start); wait > 0 {
				if err := harness.Sleep(ctx, wait); err != nil {
					return nil, err
				}
				start = time.Now() // A timer can fire a millisecond late, which is not the server's latency.
			}

			if err := l.clients[i].send(); err != nil {
				return nil, err
			}
			if err := l.clients[i].receive(); err != nil {
				return nil, err
			}
			latencies = append(latencies, time.Since(start))
		}
		return latencies, nil
	})
}

// runClients calls run concurrently with the index of each client, and returns all latencies.
func (l *load) runClients(run func(i int) ([]time.Duration, error)) ([]time.Duration, error) {
	var wg sync.WaitGroup
	latencies := make([][]time.Duration, len(l.clients))
	errs := make([]error, len(l.clients))
	for i := range l.clients {
		wg.Go(func() { latencies[i], errs[i] = run(i) })
	}
	wg.Wait()

	return slices.Concat(latencies...), errors.Join(errs...)
}

// pipeline completes requests until hasMore returns false, and returns their latencies.
func pipeline(c client, requestsInFlight int, hasMore func(sent int) bool) ([]time.Duration, error) {
	var sentAt []time.Time
	var latencies []time.Duration
	for {
		for len(sentAt) < len(latencies)+requestsInFlight && hasMore(len(sentAt)) {
			sentAt = append(sentAt, time.Now())
			if err := c.send(); err != nil {
				return nil, err
			}
		}
		if len(latencies) == len(sentAt) {
			return latencies, nil
		}

		if err := c.receive(); err != nil {
			return nil, err
		}
		latencies = append(latencies, time.Since(sentAt[len(latencies)]))
	}
}
