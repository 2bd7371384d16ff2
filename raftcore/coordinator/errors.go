package coordinator

import "errors"

// Why a request is refused. Each has its own code in Kafka.
var (
	// ErrInvalidGroup: the group's id is empty, or too long.
	ErrInvalidGroup = errors.New("a consumer group ID must be 1 to 1024 bytes long")
	// ErrUnknownGroup: there is no such group.
	ErrUnknownGroup = errors.New("unknown consumer group")
	// ErrNotEmpty: the group has members.
	ErrNotEmpty = errors.New("the consumer group has active members")
	// ErrUnknownMember: the member was removed, or never joined: it has to join anew.
	ErrUnknownMember = errors.New("unknown member of the consumer group")
	// ErrMemberIDRequired: the member has been given an id, with which it has to come again.
	ErrMemberIDRequired = errors.New("the consumer must rejoin the consumer group with its assigned member ID")
	// ErrFencedInstance: another member has the instance's name now.
	ErrFencedInstance = errors.New("another member has the same group.instance.id")
	// ErrOldGeneration: the request is of an earlier generation of the group, or a later one.
	ErrOldGeneration = errors.New("the member's generation does not match the consumer group's current generation")
	// ErrRebalancing: the group's members are being agreed on: the member has to join again.
	ErrRebalancing = errors.New("the consumer group is rebalancing")
	// ErrProtocol: the member has no way of assigning partitions in common with the others.
	ErrProtocol = errors.New("the consumer has no partition assignment strategy in common with the other members of the consumer group")
	// ErrSessionTimeout: the member wants to be silent for too long, or not long enough.
	ErrSessionTimeout = errors.New("session.timeout.ms must be between 6000 and 1800000")
	// ErrFencedEpoch: the member reads what it may not: it has to give up all, and join anew.
	ErrFencedEpoch = errors.New("the consumer's member epoch is fenced; the consumer must release all its partitions and rejoin the consumer group")
	// ErrStaleEpoch: the member speaks of partitions that it has no longer, or not yet.
	ErrStaleEpoch = errors.New("the consumer's member epoch is stale: its partition assignment has changed")
	// ErrInstanceInUse: the member with the instance's name has not left.
	ErrInstanceInUse = errors.New("a consumer with the same group.instance.id has not left the consumer group")
	// ErrAssignor: the coordinator has no such way of assigning.
	ErrAssignor = errors.New("unsupported assignor; use uniform or range")
	// ErrPattern: what is to match names of topics is no regular expression, or too long a one.
	ErrPattern = errors.New("the subscription pattern is too long or is not a valid RE2 regular expression")
	// ErrOtherProtocol: the members of the group assign by themselves.
	ErrOtherProtocol = errors.New("the consumer group uses the classic group protocol, and its current members cannot be converted to the new (KIP-848) protocol")
	// ErrFull: the coordinator has as many members, groups or offsets as it keeps.
	ErrFull = errors.New("the coordinator has reached its limit of consumer groups, members or committed offsets")
	// ErrNoteTooLarge: what the client notes with an offset is too long.
	ErrNoteTooLarge = errors.New("the metadata of a committed offset must be at most 4096 bytes")
	// ErrNotStored: what had to be stored was not, and may be later. The request may be repeated.
	ErrNotStored = errors.New("the coordinator could not store the change; retry the request")
)

// ErrCorrupt is returned by Open: what is stored contradicts itself.
var ErrCorrupt = errors.New("coordinator: stored state is corrupt")
