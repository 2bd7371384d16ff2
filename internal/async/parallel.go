package async

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Try calls f for each i in [0, n), at most limit at a time. The first error cancels the other
// calls, and is returned. No call starts after that, or after the end of ctx.
func Try(ctx context.Context, limit, n int, f func(ctx context.Context, i int) error) error {
	calls, active := errgroup.WithContext(ctx)
	calls.SetLimit(max(1, limit))
	for i := 0; i < n && active.Err() == nil; i++ {
		calls.Go(func() error {
			if active.Err() != nil {
				return nil
			}
			return f(active, i)
		})
	}

	if err := calls.Wait(); ctx.Err() == nil {
		return err
	}
	return context.Cause(active)
}

// ForEach calls f for each i in [0, n), at most limit at a time, and waits for all calls.
func ForEach(limit, n int, f func(i int)) {
	// A goroutine takes many calls, because growing a new stack can cost as much as a short call.
	var wg sync.WaitGroup
	var taken atomic.Int64
	for range min(max(1, limit), n) {
		wg.Go(func() {
			for i := int(taken.Add(1)); i <= n; i = int(taken.Add(1)) {
				f(i - 1)
			}
		})
	}
	wg.Wait()
}
