package request

import (
	"context"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

type effectContextKey struct{}

// RunOperation runs an operation that may have several steps. Once a step has taken effect, it
// reports the failure of any later step as an unknown outcome.
func RunOperation[T any](ctx context.Context, run func(context.Context) (T, error)) (T, error) {
	var hasEffect atomic.Bool
	v, err := run(context.WithValue(ctx, effectContextKey{}, &hasEffect))

	if err == nil || !hasEffect.Load() || outcome.IsUnknown(err) || reason.FromError(err) == reason.OutcomeUnknown {
		return v, err
	}
	return v, &outcome.UnknownError{Cause: err}
}

// RecordEffect records that a step of the operation in ctx has taken effect (see RunOperation).
func RecordEffect(ctx context.Context) {
	if hasEffect, ok := ctx.Value(effectContextKey{}).(*atomic.Bool); ok {
		hasEffect.Store(true)
	}
}

// AsHousekeeping returns the context for a step that the cluster would also take without the
// client's request. Such a step does not count as an effect of the operation.
func AsHousekeeping(ctx context.Context) context.Context {
	return context.WithValue(ctx, effectContextKey{}, nil)
}
