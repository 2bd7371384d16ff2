package bounded

import (
	"context"
	"sync"
	"time"
)

const (
	// RequestTimeout limits one request to either cluster, including its retries.
	RequestTimeout = 15 * time.Second
	// ConcurrentRequestsMax limits the requests of one administrative step.
	ConcurrentRequestsMax = 8
)

// ForEach calls f for all items, a few at a time and each with RequestTimeout. It returns the error
// of each call.
func ForEach[T any](ctx context.Context, items []T, f func(ctx context.Context, i int, item T) error) []error {
	return ForEachWithin(ctx, RequestTimeout, items, f)
}

// ForEachWithin is like ForEach, with another timeout.
func ForEachWithin[T any](
	ctx context.Context, timeout time.Duration, items []T, f func(ctx context.Context, i int, item T) error,
) []error {
	errs := make([]error, len(items))
	slots := make(chan struct{}, ConcurrentRequestsMax)
	var calls sync.WaitGroup
	for i, item := range items {
		slots <- struct{}{}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()

			errs[i] = f(ctx, i, item)
			<-slots
		})
	}

	calls.Wait()
	return errs
}
