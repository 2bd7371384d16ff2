package coordinator

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/capacity"
)

// Rejection is the error of a request that the coordinator has decided not to execute.
type Rejection string

func (r Rejection) Error() string { return string(r) }

// Reasons for refusing a request. Each maps to its own Kafka error code.
var (
	// ErrInvalidGroupID means that the group ID is empty, too long or not UTF-8.
	ErrInvalidGroupID error = Rejection("a consumer group ID must be 1 to 1024 bytes long")
	// ErrUnknownGroup means that the consumer group does not exist.
	ErrUnknownGroup error = Rejection("unknown consumer group")
	// ErrGroupNotEmpty means that the consumer group still has members, or offsets in an open
	// transaction.
	ErrGroupNotEmpty error = Rejection("the consumer group has active members")
	// ErrUnknownMember means that the member was removed or never joined. It must rejoin as a new
	// member.
	ErrUnknownMember error = Rejection("unknown member of the consumer group")
	// ErrMemberIDRequired means that the member was given an ID and must join again with it.
	ErrMemberIDRequired error = Rejection("the consumer must rejoin the consumer group with its assigned member ID")
	// ErrFencedInstance means that another member has taken over the group.instance.id.
	ErrFencedInstance error = Rejection("another member has the same group.instance.id")
	// ErrOldGeneration means that the request's generation is not the group's current one.
	ErrOldGeneration error = Rejection("the member's generation does not match the consumer group's current generation")
	// ErrRebalancing means that the group is rebalancing and the member must rejoin.
	ErrRebalancing error = Rejection("the consumer group is rebalancing")
	// ErrInconsistentProtocol means that the member has no assignment protocol in common with the
	// others.
	ErrInconsistentProtocol error = Rejection(
		"the consumer has no partition assignment strategy in common with the other members of the consumer group")
	// ErrInvalidSessionTimeout means that the requested session timeout is out of range.
	ErrInvalidSessionTimeout error = Rejection("session.timeout.ms must be between 6000 and 1800000")
	// ErrFencedEpoch means that the member claims an epoch or partitions that it does not have. It
	// must release all partitions and rejoin.
	ErrFencedEpoch error = Rejection("the consumer's member epoch is fenced; " +
		"the consumer must release all its partitions and rejoin the consumer group")
	// ErrStaleEpoch means that the member epoch in a request is not valid for the member's current
	// assignment.
	ErrStaleEpoch error = Rejection("the consumer's member epoch is stale: its partition assignment has changed")
	// ErrInstanceInUse means that another member with this group.instance.id has not left yet.
	ErrInstanceInUse error = Rejection("a consumer with the same group.instance.id has not left the consumer group")
	// ErrUnsupportedAssignor means that the requested server-side assignor is not supported.
	ErrUnsupportedAssignor error = Rejection("unsupported assignor; use uniform or range")
	// ErrInvalidPattern means that the subscription pattern is too long or not a valid regular
	// expression.
	ErrInvalidPattern error = Rejection("the subscription pattern is too long or is not a valid RE2 regular expression")
	// ErrCannotConvertGroup means that the consumer group uses the classic protocol and cannot be
	// converted to the KIP-848 protocol.
	ErrCannotConvertGroup error = Rejection("the members of the consumer group assign partitions with their own " +
		"assignor, as Kafka Streams and Kafka Connect do, so a member with the KIP-848 protocol cannot join")
	// ErrLimitReached means that the coordinator has reached a limit on members, consumer groups or
	// offsets.
	ErrLimitReached error = Rejection(
		"the coordinator has reached its limit of consumer groups, members or committed offsets; " +
			"for the remedy, run mrctl cluster health")
	// ErrOffsetMemoryFull and ErrMemberMemoryFull mean that the coordinator has used up a share of the
	// smallest node's memory.
	ErrOffsetMemoryFull error = Rejection("the coordinator's memory for committed offsets is full; " +
		capacity.OffsetMemory.Remedy)
	ErrMemberMemoryFull error = Rejection("the coordinator's memory for consumer group members is full; " +
		capacity.MemberMemory.Remedy)
	// ErrOffsetMetadataTooLarge means that the metadata of a committed offset exceeds
	// OffsetMetadataBytesMax.
	ErrOffsetMetadataTooLarge error = Rejection("the metadata of a committed offset must be at most 4096 bytes")
	// ErrUnstableOffsets means that an open transaction may change a requested offset. The request
	// can be retried.
	ErrUnstableOffsets error = Rejection("the consumer group has offsets in a transaction that has not ended yet")
	// ErrWriteNotConfirmed means that the write was not confirmed, although it may still be
	// applied. The request can be retried.
	ErrWriteNotConfirmed = errors.New("the coordinator could not store the change; retry the request")
)

// ErrUnsafeReset is wrapped by each error that refuses a ResetRequest because of the group's consumers.
var ErrUnsafeReset error = Rejection("a reset is not safe while the consumers run")

// These errors wrap ErrUnsafeReset.
var (
	errResetOfOtherProtocol = unsafeReset("the members are not consumers, but use the group for another purpose, " +
		"as Kafka Connect workers do")
	errResetOfStreams = unsafeReset("the local state of Kafka Streams would not match the new offsets; " +
		"stop the application, and use kafka-streams-application-reset.sh")
	errResetInTransaction = unsafeReset("an open transaction has committed offsets; " +
		"try again when it has ended, or stop the consumers")
	errResetOfUnfencedProducer = unsafeReset("the application commits offsets in transactions that name no member, " +
		"so a late transaction could undo the reset; stop the consumers")
	errResetWithoutStart = unsafeReset("another assigned partition has records but no committed offset, so its " +
		"consumer could skip them; include all partitions without a commit in the reset")
	errResetOfNonMembers = unsafeReset("a client that is not a member has committed offsets in the last 10 s. " +
		"A consumer that assigns its own partitions would overwrite the reset; stop it")
)

func unsafeReset(cause string) error { return fmt.Errorf("%w: %s", ErrUnsafeReset, cause) }

// ErrCorrupt is returned by Open if the stored state is inconsistent.
var ErrCorrupt = errors.New("coordinator: stored state is corrupt")
