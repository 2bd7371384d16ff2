package shareadmin

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/errcode"
	"github.com/multiraftd/multiraftd/router/kafka/internal/sanitize"
	"github.com/multiraftd/multiraftd/router/reason"
)

var (
	errInvalidGroupID = errcode.New(kerr.InvalidGroupID.Code,
		fmt.Sprintf("a share group ID must have 1 to %d bytes of UTF-8", metadata.ShareGroupNameBytesMax))
	errNotCoordinator   = errcode.New(kerr.NotCoordinator.Code, "another node coordinates the share group")
	errUnknownGroup     = errcode.New(kerr.GroupIDNotFound.Code, "no share group has this ID")
	errHasMembers       = errcode.New(kerr.NonEmptyGroup.Code, "the share group has members: stop them first")
	errNoOffsets        = errcode.New(kerr.UnknownTopicOrPartition.Code, "the share group does not read this topic")
	errUnknownPartition = errcode.New(kerr.UnknownTopicOrPartition.Code, "the topic has no such partition")
	errHiddenTopics     = errcode.New(kerr.TopicAuthorizationFailed.Code,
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
	if _, hasCode := errors.AsType[*errcode.Error](err); hasCode || err == nil {
		return err
	}

	code := kerr.CoordinatorNotAvailable.Code
	if _, isDenial := errcode.ForAuthorization(err); isDenial || errors.Is(err, sanitize.ErrTooManyRepeats) {
		code = errcode.ForGroup(err)
	} else if e, ok := kafkaErrorByReason[reason.FromError(err)]; ok {
		code = e.Code
	}
	return errcode.New(code, err.Error())
}

// errorEncoder encodes the errors of one response.
type errorEncoder struct{ messages errcode.MessageLimiter }

func (e *errorEncoder) encode(err error) (code int16, message *string) {
	return e.messages.WithMessage(toKafkaError(err))
}
