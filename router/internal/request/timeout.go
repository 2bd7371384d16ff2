package request

import (
	"context"
	"time"
)

// DefaultTimeout is the timeout for a call whose client set no deadline.
const DefaultTimeout = 30 * time.Second

// WithDefaultTimeout adds the default timeout to ctx if it has no deadline.
func WithDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, DefaultTimeout)
}
