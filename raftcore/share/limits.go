package share

// Limits for one subscription in one partition.
const (
	// UnfinishedRangesMax is the number of ranges from which only retries are delivered. Dead
	// ranges count too if they wait for a dead-letter topic.
	UnfinishedRangesMax = 100_000
	// DeadRangesMax is the number of dead ranges that are kept without a dead-letter topic. It is
	// part of the replicated state machine.
	DeadRangesMax = 10_000
)

const (
	// commandBytesMax is about half of what a follower accepts on a nearly full disk, which leaves
	// room for a truncation in the same Raft entry.
	commandBytesMax = 2 << 10
	// droppedIDsMax is the number of dropped subscriptions that a leader with stale metadata cannot
	// start again. It is part of the replicated state machine.
	droppedIDsMax = 64
	// attemptsStoredMax is the largest delivery count that the Kafka protocol can carry.
	attemptsStoredMax = 1<<15 - 2
	// pauseAfterFailureMillis keeps fetches from repeating a refused command without a break.
	pauseAfterFailureMillis = 100
	// reservationMillisMax frees the offsets of a fetch that timed out before the replica served
	// it.
	reservationMillisMax = 60_000
	// idleMillisMax bounds the effect of a jump of the wall clock on waiting fetches.
	idleMillisMax = 30_000
	// clockSkewMillisMax is how far a retry time may exceed the maximum backoff before it is
	// lowered.
	clockSkewMillisMax = 1000
)
