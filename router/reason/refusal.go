package reason

import "strings"

// Reason is why a request failed, for programs, whatever they speak. docs/errors.md says what each means; a test holds the two
// against each other.
type Reason uint8

// The reasons.
const (
	Plain                Reason = iota // no reason of ours: the caller's time is up, or a code says all
	NotLeader                          // another node leads the partition
	NoLeader                           // nobody leads it now, or this node does not know yet
	Stopping                           // this node is about to end
	ReplicaFailed                      // the replica here broke an invariant
	OutcomeUnknown                     // it may have been stored or not
	Overloaded                         // a limit on what is under way
	DiskFull                           // of this node, or of a majority
	SequenceGap                        // a batch of the producer is missing before this one
	UnknownProducer                    // forgotten, or never heard of
	ProducerFenced                     // a later epoch of the producer writes
	RecordTooLarge                     // above --record-bytes-max
	BatchTooLarge                      // more than an entry may hold
	InvalidBatch                       // its form is wrong
	CorruptBatch                       // its checksum is wrong
	UnknownTopic                       // deleted, or never created
	UnknownPartition                   // the topic has fewer
	UnknownGroup                       // no Raft group has the number
	OffsetOutOfRange                   // before the log's start or after its end
	TopicExists                        // with other settings than asked for
	NotEnoughNodes                     // for so many replicas
	InvalidArgument                    // a field of the request, which is named
	StoreChanged                       // the node's data are not those that it registered with
	StaleStart                         // a later start of the node is known
	StoreCopied                        // two nodes have the same data
	UnknownNode                        // none has the id
	NodeRemoved                        // for good
	NodeDraining                       // it takes no more replicas
	NodeInUse                          // it still has replicas
	MoveUnderWay                       // of the partition: one at a time
	RemovalPending                     // the node has not deleted what it had
	NoSuccessor                        // nobody can take the leadership
	WrongCluster                       // the call is for another one
	OldBuild                           // the node's build does not know what the cluster uses
	UpgradeIncomplete                  // some node still runs an earlier build
	UnknownConsumerGroup               // none has the name
	ConsumerGroupInUse                 // it has members
	ConsumerReplaced                   // the group has gone on without the member that asks
	LoginFailed                        // user or password is wrong, or has changed
	NotAllowed                         // no rule lets the caller do it
	UserExists                         // of that name
	UnknownUser                        // none has the name
	NodeUnproven                       // a node could not prove to others which one it is
	QuotaExceeded                      // the user has sent or read what its quota lets it
	Count                              // how many there are
)

var reasonNames = [Count]string{
	NotLeader:         "NOT_LEADER",
	NoLeader:          "NO_LEADER",
	Stopping:          "STOPPING",
	ReplicaFailed:     "REPLICA_FAILED",
	OutcomeUnknown:    "OUTCOME_UNKNOWN",
	Overloaded:        "OVERLOADED",
	DiskFull:          "DISK_FULL",
	SequenceGap:       "SEQUENCE_GAP",
	UnknownProducer:   "UNKNOWN_PRODUCER",
	ProducerFenced:    "PRODUCER_FENCED",
	RecordTooLarge:    "RECORD_TOO_LARGE",
	BatchTooLarge:     "BATCH_TOO_LARGE",
	InvalidBatch:      "INVALID_BATCH",
	CorruptBatch:      "CORRUPT_BATCH",
	UnknownTopic:      "UNKNOWN_TOPIC",
	UnknownPartition:  "UNKNOWN_PARTITION",
	UnknownGroup:      "UNKNOWN_GROUP",
	OffsetOutOfRange:  "OFFSET_OUT_OF_RANGE",
	TopicExists:       "TOPIC_EXISTS",
	NotEnoughNodes:    "NOT_ENOUGH_NODES",
	InvalidArgument:   "INVALID_ARGUMENT",
	StoreChanged:      "STORE_CHANGED",
	StaleStart:        "STALE_START",
	StoreCopied:       "STORE_COPIED",
	UnknownNode:       "UNKNOWN_NODE",
	NodeRemoved:       "NODE_REMOVED",
	NodeDraining:      "NODE_DRAINING",
	NodeInUse:         "NODE_IN_USE",
	MoveUnderWay:      "MOVE_UNDER_WAY",
	RemovalPending:    "REMOVAL_PENDING",
	NoSuccessor:       "NO_SUCCESSOR",
	WrongCluster:      "WRONG_CLUSTER",
	OldBuild:          "OLD_BUILD",
	UpgradeIncomplete: "UPGRADE_INCOMPLETE",

	UnknownConsumerGroup: "UNKNOWN_CONSUMER_GROUP",
	ConsumerGroupInUse:   "CONSUMER_GROUP_IN_USE",
	ConsumerReplaced:     "CONSUMER_REPLACED",

	LoginFailed:  "LOGIN_FAILED",
	NotAllowed:   "NOT_ALLOWED",
	UserExists:   "USER_EXISTS",
	UnknownUser:  "UNKNOWN_USER",
	NodeUnproven: "NODE_UNPROVEN",

	QuotaExceeded: "QUOTA_EXCEEDED",
}

// Named returns the reason with a name; plain for none that we know.
func Named(name string) Reason {
	for r := Plain + 1; r < Count; r++ {
		if reasonNames[r] == name {
			return r
		}
	}
	return Plain
}

// Name is what clients read: NOT_LEADER.
func (r Reason) Name() string { return reasonNames[r] }

// Label is the name as a value of a metric's label.
func (r Reason) Label() string {
	if r == Plain {
		return "other"
	}
	return strings.ToLower(reasonNames[r])
}
