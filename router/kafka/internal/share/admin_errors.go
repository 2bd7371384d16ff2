package share

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

var (
	errInvalidGroupID = handler.NewError(kerr.InvalidGroupID.Code,
		fmt.Sprintf("a share group ID must have 1 to %d bytes of UTF-8", metadata.ShareGroupNameBytesMax))
	errUnknownGroup = handler.NewError(kerr.GroupIDNotFound.Code, "no share group has this ID")
	errHasMembers   = handler.NewError(kerr.NonEmptyGroup.Code, "the share group has members: stop them first")
	errNoOffsets    = handler.NewError(kerr.UnknownTopicOrPartition.Code, "the share group does not read this topic")
	errHiddenTopics = handler.NewError(kerr.TopicAuthorizationFailed.Code,
		"cannot describe the share group: it reads topics that you are not authorized to describe")
)

var kafkaErrorByReason = map[reason.Reason]*kerr.Error{
	reason.UnknownQueue:      kerr.GroupIDNotFound,
	reason.QueueExists:       kerr.GroupIDNotFound, // a consumer group has the name
	reason.UnknownTopic:      kerr.UnknownTopicOrPartition,
	reason.UnknownPartition:  kerr.UnknownTopicOrPartition,
	reason.InvalidArgument:   kerr.InvalidRequest,
	reason.UpgradeIncomplete: kerr.UnsupportedVersion,
	reason.NotAllowed:        kerr.GroupAuthorizationFailed,
}

// toKafkaError attaches a Kafka error code to err. An error without a code of its own becomes
// COORDINATOR_NOT_AVAILABLE, which is retriable.
func toKafkaError(err error) error {
	if _, hasCode := errors.AsType[*handler.Error](err); hasCode || err == nil {
		return err
	}

	code := kerr.CoordinatorNotAvailable.Code
	if _, isDenial := handler.CodeForAuthorization(err); isDenial || errors.Is(err, handler.ErrTooManyRepeats) {
		code = handler.CodeForGroup(err)
	} else if e, ok := kafkaErrorByReason[reason.FromError(err)]; ok {
		code = e.Code
	}
	return handler.NewError(code, err.Error())
}

// errorEncoder encodes the errors of one response.
type errorEncoder struct{ messages handler.MessageLimiter }

func (e *errorEncoder) encode(err error) (code int16, message *string) {
	return e.messages.WithMessage(toKafkaError(err))
}
