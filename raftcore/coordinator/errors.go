package coordinator

import "errors"

// Reasons for refusing a request. Each maps to its own Kafka error code.
var (
	// ErrInvalidGroupID means that the group ID is empty, too long or not UTF-8.
	ErrInvalidGroupID = errors.New("a consumer group ID must be 1 to 1024 bytes long")
	// ErrUnknownGroup means that the consumer group does not exist.
	ErrUnknownGroup = errors.New("unknown consumer group")
	// ErrGroupNotEmpty means that the consumer group still has members, or offsets in an open
	// transaction.
	ErrGroupNotEmpty = errors.New("the consumer group has active members")
	// ErrUnknownMember means that the member was removed or never joined. It must rejoin as a new
	// member.
	ErrUnknownMember = errors.New("unknown member of the consumer group")
	// ErrMemberIDRequired means that the member was given an ID and must join again with it.
	ErrMemberIDRequired = errors.New("the consumer must rejoin the consumer group with its assigned member ID")
	// ErrFencedInstance means that another member has taken over the group.instance.id.
	ErrFencedInstance = errors.New("another member has the same group.instance.id")
	// ErrOldGeneration means that the request's generation is not the group's current one.
	ErrOldGeneration = errors.New("the member's generation does not match the consumer group's current generation")
	// ErrRebalancing means that the group is rebalancing and the member must rejoin.
	ErrRebalancing = errors.New("the consumer group is rebalancing")
	// ErrInconsistentProtocol means that the member has no assignment protocol in common with the
	// others.
	ErrInconsistentProtocol = errors.New("the consumer has no partition assignment strategy in common with the other members of the consumer group")
	// ErrInvalidSessionTimeout means that the requested session timeout is out of range.
	ErrInvalidSessionTimeout = errors.New("session.timeout.ms must be between 6000 and 1800000")
	// ErrFencedEpoch means that the member claims an epoch or partitions that it does not have. It
	// must release all partitions and rejoin.
	ErrFencedEpoch = errors.New("the consumer's member epoch is fenced; the consumer must release all its partitions and rejoin the consumer group")
	// ErrStaleEpoch means that the member epoch in a request is not valid for the member's current
	// assignment.
	ErrStaleEpoch = errors.New("the consumer's member epoch is stale: its partition assignment has changed")
	// ErrInstanceInUse means that another member with this group.instance.id has not left yet.
	ErrInstanceInUse = errors.New("a consumer with the same group.instance.id has not left the consumer group")
	// ErrUnsupportedAssignor means that the requested server-side assignor is not supported.
	ErrUnsupportedAssignor = errors.New("unsupported assignor; use uniform or range")
	// ErrInvalidPattern means that the subscription pattern is too long or not a valid regular
	// expression.
	ErrInvalidPattern = errors.New("the subscription pattern is too long or is not a valid RE2 regular expression")
	// ErrCannotConvertGroup means that the consumer group uses the classic protocol and cannot be
	// converted to the KIP-848 protocol.
	ErrCannotConvertGroup = errors.New("the consumer group uses the classic group protocol, and its current members cannot be converted to the new (KIP-848) protocol")
	// ErrLimitReached means that the coordinator has reached a limit on members, consumer groups or
	// offsets.
	ErrLimitReached = errors.New("the coordinator has reached its limit of consumer groups, members or committed offsets")
	// ErrOffsetMetadataTooLarge means that the metadata of a committed offset exceeds
	// OffsetMetadataBytesMax.
	ErrOffsetMetadataTooLarge = errors.New("the metadata of a committed offset must be at most 4096 bytes")
	// ErrUnstableOffsets means that an open transaction may change a requested offset. The request
	// can be retried.
	ErrUnstableOffsets = errors.New("the consumer group has offsets in a transaction that has not ended yet")
	// ErrWriteNotConfirmed means that the write was not confirmed, although it may still be
	// applied. The request can be retried.
	ErrWriteNotConfirmed = errors.New("the coordinator could not store the change; retry the request")
)

// ErrCorrupt is returned by Open if the stored state is inconsistent.
var ErrCorrupt = errors.New("coordinator: stored state is corrupt")
