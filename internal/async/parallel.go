package async

import (
	"context"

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
	_ = Try(context.Background(), limit, n, func(_ context.Context, i int) error { // cannot fail
		f(i)
		return nil
	})
}
