package cost

import (
	"errors"
	"slices"
	"sync"
	"time"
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

	var wg sync.WaitGroup
	latencies := make([][]time.Duration, len(l.clients))
	errs := make([]error, len(l.clients))
	for i, c := range l.clients {
		wg.Go(func() { latencies[i], errs[i] = pipeline(c, requests, l.workload.requestsInFlight) })
	}
	wg.Wait()

	return slices.Concat(latencies...), errors.Join(errs...)
}

// pipeline completes the given number of requests, and returns their latencies.
func pipeline(c client, requests, requestsInFlight int) ([]time.Duration, error) {
	sentAt := make([]time.Time, 0, requests)
	latencies := make([]time.Duration, requests)
	for i := range requests {
		for len(sentAt) < min(requests, i+requestsInFlight) {
			sentAt = append(sentAt, time.Now())
			if err := c.send(); err != nil {
				return nil, err
			}
		}

		if err := c.receive(); err != nil {
			return nil, err
		}
		latencies[i] = time.Since(sentAt[i])
	}
	return latencies, nil
}
