package handler

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/outcome"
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
	coordinator.ErrOffsetMemoryFull:       kerr.GroupMaxSizeReached,
	coordinator.ErrMemberMemoryFull:       kerr.GroupMaxSizeReached,
	coordinator.ErrOffsetMetadataTooLarge: kerr.OffsetMetadataTooLarge,
	coordinator.ErrWriteNotConfirmed:      kerr.CoordinatorNotAvailable,
	ErrUnknownTopicID:                     kerr.UnknownTopicID,
	ErrOffsetsForUnknownTopic:             kerr.CoordinatorLoadInProgress,
	ErrTooManyRepeats:                     kerr.InvalidRequest,
	ErrGroupReadsUnauthorizedTopics:       kerr.TopicAuthorizationFailed,
}

// CodeForGroup returns the Kafka error code for the error of a consumer group request, or 0 for
// nil. An error without a code of its own becomes NOT_COORDINATOR. Clients then look up the
// coordinator again and safely retry.
func CodeForGroup(err error) int16 {
	if err == nil {
		return 0
	}
	if unknown, ok := errors.AsType[*outcome.UnknownError](err); ok {
		return unknownOutcomeErrorCode(unknown)
	}

	if IsTemporaryDenial(err) {
		// Return COORDINATOR_NOT_AVAILABLE even if the denied resource is a topic. A temporary
		// denial on a topic normally maps to LEADER_NOT_AVAILABLE, but consumers do not expect that
		// code from a coordinator.
		return kerr.CoordinatorNotAvailable.Code
	}

	if code, ok := CodeForAuthorization(err); ok {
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
