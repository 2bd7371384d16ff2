package request

import (
	"context"
	"time"

	"github.com/multiraftd/multiraftd/router/broker/flow"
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

// BeginCall registers a call with the tracker, and adds the default timeout to ctx. It fails if the
// node is stopping. Otherwise the caller must call endCall exactly once.
func BeginCall(ctx context.Context, calls *flow.CallTracker) (_ context.Context, endCall func(), err error) {
	if err := calls.BeginCall(); err != nil {
		return nil, nil, err
	}

	ctx, cancel := WithDefaultTimeout(ctx)
	return ctx, func() {
		cancel()
		calls.EndCall()
	}, nil
}
