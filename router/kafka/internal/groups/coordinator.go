package groups

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// coordinatorTimeout is the timeout for requests to the group coordinator. It does not apply to
// JoinGroup and SyncGroup, which wait for other members.
const coordinatorTimeout = 30 * time.Second

// authorizeAndValidateGroup authorizes req on the consumer group, and rejects an empty group ID.
// Like Kafka, it lets DescribeGroups, DeleteGroups and OffsetFetch treat the empty ID as an unknown
// group.
func (h *Handler) authorizeAndValidateGroup(ctx context.Context, req kmsg.Request, group string) error {
	if err := h.authorizer.AuthorizeGroup(ctx, req, group); err != nil {
		return err
	}
	key := kmsg.Key(req.Key())
	if group == "" && key != kmsg.DescribeGroups && key != kmsg.DeleteGroups && key != kmsg.OffsetFetch {
		return coordinator.ErrInvalidGroupID
	}
	return h.checkNoShareGroup(req, group)
}

// checkNoShareGroup rejects a request that could create a consumer group with the name of a share
// group. If both were created at the same moment, the consumer group's existing members continue.
func (h *Handler) checkNoShareGroup(req kmsg.Request, group string) error {
	if !h.broker.Table().Meta.IsQueueName(group) {
		return nil
	}

	if join, ok := req.(*kmsg.JoinGroupRequest); ok && join.MemberID == "" {
		return coordinator.ErrInconsistentProtocol
	}
	if commit, ok := req.(*kmsg.OffsetCommitRequest); ok && commit.Generation < 0 {
		return coordinator.ErrUnknownGroup
	}
	return nil
}

// authorizeAndCallCoordinator authorizes req and validates the consumer group ID. It then sends a
// request to the consumer group's coordinator and waits for the reply.
func authorizeAndCallCoordinator[T any](
	ctx context.Context,
	h *Handler,
	req kmsg.Request,
	group string,
	build func(reply func(T, error)) coordinator.Request,
) (T, error) {
	if err := h.authorizeAndValidateGroup(ctx, req, group); err != nil {
		var none T
		return none, err
	}
	return callCoordinator(ctx, h, group, build)
}

// callCoordinator sends a request to the coordinator of a consumer group and waits for the reply.
// build creates the request. The caller must have called authorizeAndValidateGroup.
func callCoordinator[T any](
	ctx context.Context, h *Handler, group string, build func(reply func(T, error)) coordinator.Request,
) (T, error) {
	var none T
	type result struct {
		value T
		err   error
	}

	results := make(chan result, 1)
	h.broker.Coordinate(group, build(func(v T, err error) { results <- result{v, err} }))
	select {
	case e := <-results:
		return e.value, auditCoordinatorError(ctx, group, e.err)
	case <-ctx.Done():
	case <-h.broker.Stopping():
	}

	return none, auditCoordinatorError(ctx, group, errNoCoordinatorResponse)
}

// groupCall is the call to the coordinator for one of the consumer groups in a request.
type groupCall[T any] struct {
	group string
	build func(reply func(T, error)) coordinator.Request
	value T
	err   error
}

// callCoordinators is callCoordinator for many consumer groups, with one round trip to each coordinator.
// It skips the calls that have an error already, and waits for at most coordinatorTimeout.
func callCoordinators[T any](ctx context.Context, h *Handler, calls []*groupCall[T]) {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	type result struct {
		call  *groupCall[T]
		value T
		err   error
	}

	calls = slices.DeleteFunc(slices.Clone(calls), func(c *groupCall[T]) bool { return c.err != nil })
	results := make(chan result, len(calls))
	h.broker.CoordinateEach(func(yield func(string, coordinator.Request) bool) {
		for _, c := range calls {
			c.err = errNoCoordinatorResponse
			if !yield(c.group, c.build(func(v T, err error) { results <- result{c, v, err} })) {
				return
			}
		}
	})

	for left := len(calls); left > 0; left-- {
		select {
		case r := <-results:
			r.call.value, r.call.err = r.value, r.err
		case <-ctx.Done():
			left = 0
		case <-h.broker.Stopping():
			left = 0
		}
	}

	for _, c := range calls {
		c.err = auditCoordinatorError(ctx, c.group, c.err)
	}
}

// callCoordinatorWithoutResult is callCoordinator for a request whose only result is an error. It
// waits for at most coordinatorTimeout.
func callCoordinatorWithoutResult(
	ctx context.Context, h *Handler, group string, build func(reply func(error)) coordinator.Request,
) error {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	_, err := callCoordinator(ctx, h, group, func(reply func(struct{}, error)) coordinator.Request {
		return build(func(err error) { reply(struct{}{}, err) })
	})
	return err
}

// nilIfEmpty returns nil for an empty string, and otherwise a pointer to it.
func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
