package request

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
)

// CallReplica sends the message that build returns to the local replica of g, and waits for the
// reply. Proposals need admission control, and use Proposer.Propose instead.
func CallReplica[T any](
	ctx context.Context, d *Deps, g raftcore.GroupID, build func(reply func(T, error)) actors.Request,
) (T, error) {
	wait := StartReplicaCall(d, g, build)
	return wait(ctx)
}

// StartReplicaCall is like CallReplica, but returns as soon as the message is sent.
func StartReplicaCall[T any](
	d *Deps, g raftcore.GroupID, build func(reply func(T, error)) actors.Request,
) (wait func(context.Context) (T, error)) {
	type result struct {
		value T
		err   error
	}

	results := make(chan result, 1)
	msg := build(func(v T, err error) { results <- result{v, err} })
	d.Backend.Dispatch(dispatch.Routed{Group: g, Msg: msg})

	return func(ctx context.Context) (T, error) {
		ctx, cancel := WithDefaultTimeout(ctx)
		defer cancel()

		r, err := awaitReply(ctx, d.CallTracker, msg, results, func(r result) error { return r.err })
		if err == nil && !outcome.IsReadOnly(msg) {
			RecordEffect(ctx)
		}
		return r.value, err
	}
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
