package share

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

var (
	errInvalidID = handler.NewError(kerr.InvalidRequest.Code,
		fmt.Sprintf("the group ID and the member ID must each be 1 to %d bytes of UTF-8, and not blank", idBytesMax))

	errNotCoordinator     = handler.NewError(kerr.NotCoordinator.Code, "this node does not coordinate the share group")
	errInvalidMemberEpoch = handler.NewError(kerr.InvalidRequest.Code, "the member epoch must be -1 or higher")
	errBlankRack          = handler.NewError(kerr.InvalidRequest.Code, "the rack ID must be null or not empty")
	errNoSubscription     = handler.NewError(kerr.InvalidRequest.Code, "a joining member must subscribe to a topic")
	errUnknownMember      = handler.NewError(kerr.UnknownMemberID.Code,
		"the share group has no such member: join again")
	errFencedMember = handler.NewError(kerr.FencedMemberEpoch.Code, "the member epoch is too high: join again")
	errGroupFull    = handler.NewError(kerr.GroupMaxSizeReached.Code,
		fmt.Sprintf("the share group has reached the limit of %d members", groupMembersMax))
	errMembersFull = handler.NewError(kerr.GroupMaxSizeReached.Code,
		"the coordinator has reached its memory limit for share group members, in total or from this host")

	errUnknownSession = handler.NewError(kerr.ShareSessionNotFound.Code, "the member has no share session on this node")
	errSessionEpoch   = handler.NewError(kerr.InvalidShareSessionEpoch.Code, "the share session expects another epoch")
	errSessionsFull   = handler.NewError(kerr.ShareSessionLimitReached.Code,
		"the node has reached its memory limit for share sessions, in total or from this host")

	errAcknowledgeOnOpen = handler.NewError(kerr.InvalidRequest.Code,
		"the request that opens a share session cannot acknowledge records")
	errBatchOffsets = handler.NewError(kerr.InvalidRequest.Code,
		"acknowledgement batches must have valid offsets that ascend without overlap")
	errTypeCount = handler.NewError(kerr.InvalidRequest.Code,
		"an acknowledgement batch must have one acknowledge type, or one per offset")
	errAcknowledgeType = handler.NewError(kerr.InvalidRequest.Code,
		"the acknowledge type must be 0 to 3, or 4 (renew) in a request that sets IsRenewAck")

	errUnknownTopic     = handler.NewError(kerr.UnknownTopicID.Code, "no topic has this ID")
	errUnknownPartition = handler.NewError(kerr.UnknownTopicOrPartition.Code, "the topic has no such partition")
	// The next two errors omit the topic's name, which the caller may not be allowed to know.
	errTopicDenied = handler.NewError(kerr.TopicAuthorizationFailed.Code,
		"the Read permission on the topic is missing")
	errTopicUnverified = handler.NewError(kerr.NotLeaderForPartition.Code, "the node cannot check permissions now")
)

// errAdmissionStale ends a waiting fetch without records, so that the client sends a new one.
var errAdmissionStale = errors.New("the ACLs changed or the read quota ran out during the fetch")

// requestError returns the top-level error code and message of a response.
func requestError(err error) (code int16, message *string) {
	if _, hasCode := errors.AsType[*handler.Error](err); hasCode {
		return handler.CodeWithMessage(err)
	}

	message = new(err.Error())
	if _, isDenied := handler.CodeForAuthorization(err); isDenied {
		return handler.CodeForGroup(err), message
	}

	switch reason.FromError(err) {
	case reason.QueueExists:
		// Kafka returns GROUP_ID_NOT_FOUND, which franz-go retries silently and without a backoff.
		return kerr.InconsistentGroupProtocol.Code, message
	case reason.InvalidArgument:
		return kerr.InvalidRequest.Code, message
	case reason.NotAllowed:
		return kerr.GroupAuthorizationFailed.Code, message
	default:
		return kerr.CoordinatorLoadInProgress.Code, message
	}
}

// partitionError gives the error of one partition a code that share consumers expect. The Java
// client throws an exception for most other codes, so transient errors become
// NOT_LEADER_OR_FOLLOWER.
func partitionError(err error) error {
	if _, hasCode := errors.AsType[*handler.Error](err); hasCode || err == nil {
		return err
	}

	code := handler.CodeOf(err)
	switch cause := reason.FromError(err); {
	case cause == reason.InvalidReceipt, cause == reason.UnknownQueue:
		code = kerr.InvalidRecordState.Code
	case cause == reason.InvalidArgument:
		code = kerr.InvalidRequest.Code
	case code == kerr.UnknownTopicOrPartition.Code, code == kerr.KafkaStorageError.Code,
		code == kerr.CorruptMessage.Code, code == kerr.UnknownServerError.Code:
	default:
		code = kerr.NotLeaderForPartition.Code
	}

	return handler.NewError(code, err.Error())
}
