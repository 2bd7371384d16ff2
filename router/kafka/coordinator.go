package kafka

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outcome"
)

// groupHandler serves consumer group membership, committed offsets and group administration.
type groupHandler struct {
	broker         *broker.Direct
	authorizer     *authorizer
	metadataLookup *metadataLookup
}

const (
	// coordinatorTypeGroup is the FindCoordinator key type for consumer groups.
	coordinatorTypeGroup = 0

	// coordinatorTimeout is the timeout for requests to the group coordinator. It does not apply to
	// JoinGroup and SyncGroup, which wait for other members.
	coordinatorTimeout = 30 * time.Second

	// repeatsPerRequestMax limits how often a request that reads consumer group state may name the
	// same consumer group or partition. The response repeats the state each time, so a small
	// request could otherwise cause a response of gigabytes.
	repeatsPerRequestMax = 8
)

// coordinatorErrorCodes maps group coordinator errors to Kafka errors.
var coordinatorErrorCodes = map[error]*kerr.Error{
	coordinator.ErrInvalidGroupID:         kerr.InvalidGroupID,
	coordinator.ErrUnknownGroup:           kerr.GroupIDNotFound,
	coordinator.ErrGroupNotEmpty:          kerr.NonEmptyGroup,
	coordinator.ErrUnknownMember:          kerr.UnknownMemberID,
	coordinator.ErrMemberIDRequired:       kerr.MemberIDRequired,
	coordinator.ErrFencedInstance:         kerr.FencedInstanceID,
	coordinator.ErrOldGeneration:          kerr.IllegalGeneration,
	coordinator.ErrRebalancing:            kerr.RebalanceInProgress,
	coordinator.ErrFencedEpoch:            kerr.FencedMemberEpoch,
	coordinator.ErrStaleEpoch:             kerr.StaleMemberEpoch,
	coordinator.ErrInstanceInUse:          kerr.UnreleasedInstanceID,
	coordinator.ErrUnsupportedAssignor:    kerr.UnsupportedAssignor,
	coordinator.ErrInvalidPattern:         kerr.InvalidRegularExpression,
	coordinator.ErrCannotConvertGroup:     kerr.GroupIDNotFound,
	coordinator.ErrInconsistentProtocol:   kerr.InconsistentGroupProtocol,
	coordinator.ErrInvalidSessionTimeout:  kerr.InvalidSessionTimeout,
	coordinator.ErrLimitReached:           kerr.GroupMaxSizeReached,
	coordinator.ErrOffsetMetadataTooLarge: kerr.OffsetMetadataTooLarge,
	coordinator.ErrWriteNotConfirmed:      kerr.CoordinatorNotAvailable,
	errUnknownTopicID:                     kerr.UnknownTopicID,
	errOffsetsForUnknownTopic:             kerr.CoordinatorLoadInProgress,
	errTooManyRepeats:                     kerr.InvalidRequest,
	errGroupReadsUnauthorizedTopics:       kerr.TopicAuthorizationFailed,
}

// groupErrorCode returns the Kafka error code for the error of a consumer group request, or 0 for
// nil. An error without a code of its own becomes NOT_COORDINATOR. Clients then look up the
// coordinator again and safely retry.
func groupErrorCode(err error) int16 {
	if err == nil {
		return 0
	}
	if unknown, ok := errors.AsType[*outcome.UnknownError](err); ok {
		return unknownOutcomeErrorCode(unknown)
	}

	if isTemporaryDenial(err) {
		// Return COORDINATOR_NOT_AVAILABLE even if the denied resource is a topic. A temporary
		// denial on a topic normally maps to LEADER_NOT_AVAILABLE, but consumers do not expect that
		// code from a coordinator.
		return kerr.CoordinatorNotAvailable.Code
	}

	if code, ok := authorizationErrorCode(err); ok {
		return code
	}
	if e, ok := coordinatorErrorCodes[err]; ok {
		return e.Code
	}
	return kerr.NotCoordinator.Code
}

// unknownOutcomeErrorCode returns the code for a coordinator request that may have taken effect.
// Kafka has no code for that case, so the code only selects how the client retries.
func unknownOutcomeErrorCode(err *outcome.UnknownError) int16 {
	switch {
	case errors.Is(err.Cause, transaction.ErrPreviousTxnStillEnding):
		return kerr.ConcurrentTransactions.Code
	case errors.Is(err.Cause, coordinator.ErrWriteNotConfirmed):
		return kerr.CoordinatorNotAvailable.Code
	}
	return kerr.NotCoordinator.Code
}

// isTemporaryDenial reports whether a request was denied only because the node's ACLs may be stale
// or the client must authenticate again.
func isTemporaryDenial(err error) bool {
	_, denied := errors.AsType[*access.DeniedError](err)
	return denied && !access.IsDeniedByACL(err)
}

var (
	errNoCoordinatorResponse  = errors.New("the group coordinator did not respond")
	errUnknownTopicID         = errors.New("no topic has this ID")
	errOffsetsForUnknownTopic = errors.New(
		"the consumer group has offsets for a topic that is not in this node's metadata yet")
	errTooManyRepeats = fmt.Errorf("the request names the same consumer group or partition more than %d times",
		repeatsPerRequestMax)
)

// repeatCounter counts how often a request has named each consumer group or partition.
type repeatCounter[K comparable] map[K]int

// add counts one mention of key, and returns errTooManyRepeats if it exceeds repeatsPerRequestMax.
func (c repeatCounter[K]) add(key K) error {
	c[key]++
	if c[key] > repeatsPerRequestMax {
		return errTooManyRepeats
	}
	return nil
}

// authorizeAndValidateGroup authorizes req on the consumer group, and rejects an empty group ID.
// Like Kafka, it lets DescribeGroups, DeleteGroups and OffsetFetch treat the empty ID as an unknown
// group.
func (h *groupHandler) authorizeAndValidateGroup(ctx context.Context, req kmsg.Request, group string) error {
	if err := h.authorizer.authorizeGroup(ctx, req, group); err != nil {
		return err
	}
	key := kmsg.Key(req.Key())
	if group == "" && key != kmsg.DescribeGroups && key != kmsg.DeleteGroups && key != kmsg.OffsetFetch {
		return coordinator.ErrInvalidGroupID
	}
	return nil
}

// authorizeAndCallCoordinator authorizes req and validates the consumer group ID. It then sends a
// request to the consumer group's coordinator and waits for the reply.
func authorizeAndCallCoordinator[T any](
	ctx context.Context,
	h *groupHandler,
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
	ctx context.Context, h *groupHandler, group string, build func(reply func(T, error)) coordinator.Request,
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

// callCoordinatorWithoutResult is callCoordinator for a request whose only result is an error. It
// waits for at most coordinatorTimeout.
func callCoordinatorWithoutResult(
	ctx context.Context, h *groupHandler, group string, build func(reply func(error)) coordinator.Request,
) error {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	_, err := callCoordinator(ctx, h, group, func(reply func(struct{}, error)) coordinator.Request {
		return build(func(err error) { reply(struct{}{}, err) })
	})
	return err
}

// sanitizeUTF8 replaces invalid UTF-8 in a client's string, so that it can be stored in a protobuf
// message.
func sanitizeUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

func stringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return sanitizeUTF8(*s)
}

// nilIfEmpty returns nil for an empty string, and otherwise a pointer to it.
func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
