package raftcore

import "errors"

// Errors returned by New.
var (
	// ErrInvalidConfig is wrapped by every error from Config.Validate.
	ErrInvalidConfig = errors.New("raftcore: invalid replica configuration")
	// ErrInconsistentState means that Storage holds an inconsistent Raft state.
	ErrInconsistentState = errors.New("raftcore: the replica's stored Raft state is inconsistent")
)

// Errors returned by Propose, ReadIndex and TransferLeader. The failed call has no effect.
var (
	// ErrNotLeader means that this replica is not the leader of its Raft group.
	ErrNotLeader = errors.New("raftcore: not the leader")
	// ErrProposalDropped means that the leader cannot accept proposals now: it has too many
	// uncommitted bytes, is transferring leadership, or has been removed from the Raft group. A
	// retry may succeed.
	ErrProposalDropped = errors.New("raftcore: proposal dropped")
	// ErrEntryTooLarge means that an entry exceeds EntryBytesMax. A retry never succeeds.
	ErrEntryTooLarge = errors.New("raftcore: proposed entry exceeds the maximum entry size")
	// ErrInvalidTransferTarget means that the target of a leadership transfer is unknown, not a
	// voter, not recently active or not caught up.
	ErrInvalidTransferTarget = errors.New(
		"raftcore: the target replica is not a reachable voter and cannot become leader")
)

// Errors returned by Step and StepLocal. After a replica has been quarantined (permanently
// disabled), other methods return ErrReplicaQuarantined too.
var (
	// ErrReplicaQuarantined means that this replica's log has lost entries that it acknowledged,
	// for example because its disk was rolled back. The replica steps no further messages and must
	// be replaced by one with a new ID.
	ErrReplicaQuarantined = errors.New("raftcore: replica quarantined: its log is missing entries that it acknowledged")
	// ErrNotLocalStorageMessage means that the message passed to StepLocal is not a response from
	// this replica's own storage.
	ErrNotLocalStorageMessage = errors.New(
		"raftcore: StepLocal was called with a Raft message that is not a response from this replica's own log storage")
)

// Errors returned by ApplyConfChange.
var (
	// ErrInvalidConfChange means that a committed membership change cannot be applied. All replicas
	// reject it in the same way, and the membership is unchanged.
	ErrInvalidConfChange = errors.New("raftcore: membership change refused")
)
