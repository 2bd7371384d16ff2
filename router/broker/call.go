package broker

import (
	"context"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

// callReplica sends the message that build returns to the local replica of g, and waits for the
// reply. Proposals need admission control, and use proposer.propose instead.
func callReplica[T any](
	ctx context.Context, d *sharedDeps, g raftcore.GroupID, build func(reply func(T, error)) any,
) (T, error) {
	type result struct {
		value T
		err   error
	}

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	results := make(chan result, 1)
	msg := build(func(v T, err error) { results <- result{v, err} })
	d.backend.Dispatch(dispatch.Routed{Group: g, Msg: msg})

	r, err := awaitReply(ctx, d.callTracker, msg, results, func(r result) error { return r.err })
	if err == nil && !outcome.IsReadOnly(msg) {
		recordEffect(ctx)
	}
	return r.value, err
}

// awaitReply waits for the reply to msg, which has been dispatched. If msg may have taken effect,
// the error is an outcome.UnknownError or the error of ctx.
func awaitReply[R any](
	ctx context.Context, calls *flow.CallTracker, msg any, replies <-chan R, errorOf func(R) error,
) (none R, err error) {
	select {
	case r := <-replies:
		return r, outcome.OfReply(msg, errorOf(r))
	case <-ctx.Done():
		return none, ctx.Err()
	case <-calls.DrainEndedCtx.Done():
		return none, outcome.OfDrainEnd(msg)
	}
}

type effectContextKey struct{}

// runOperation runs an operation that may have several steps. Once a step has taken effect, it
// reports the failure of any later step as an unknown outcome.
func runOperation[T any](ctx context.Context, run func(context.Context) (T, error)) (T, error) {
	var hasEffect atomic.Bool
	v, err := run(context.WithValue(ctx, effectContextKey{}, &hasEffect))

	if err == nil || !hasEffect.Load() || outcome.IsUnknown(err) || reason.FromError(err) == reason.OutcomeUnknown {
		return v, err
	}
	return v, &outcome.UnknownError{Cause: err}
}

// recordEffect records that a step of the operation in ctx has taken effect (see runOperation).
func recordEffect(ctx context.Context) {
	if hasEffect, ok := ctx.Value(effectContextKey{}).(*atomic.Bool); ok {
		hasEffect.Store(true)
	}
}

// asHousekeeping returns the context for a step that the cluster would also take without the
// client's request. Such a step does not count as an effect of the operation.
func asHousekeeping(ctx context.Context) context.Context {
	return context.WithValue(ctx, effectContextKey{}, nil)
}
