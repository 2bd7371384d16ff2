package actors

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Errors of a leadership transfer, in addition to *NotLeaderError and ErrStopped.
var (
	// ErrNoEligibleNewLeader means that the requested new leader is lagging or unreachable. If the
	// request named no replica, it means that every other voter is lagging or unreachable.
	ErrNoEligibleNewLeader = errors.New(
		"cannot transfer leadership: no eligible voter is reachable and caught up with the leader")
	// ErrTransferTimeout means that no replica took over within an election timeout. The old leader
	// continues, or an election is in progress.
	ErrTransferTimeout = errors.New("leadership transfer did not complete within an election timeout")
	// ErrTransferAbandoned means that the new leader became unreachable after it was asked to take
	// over. It may still do so.
	ErrTransferAbandoned = errors.New("the new leader became unreachable during the leadership transfer")
	// ErrTransferInProgress means that a transfer to a different replica is in progress.
	ErrTransferInProgress = errors.New("a leadership transfer to another replica is already in progress")
)

// Errors of proposals and linearizable reads.
var (
	// ErrOutcomeUnknown means that leadership was lost after the payload entered the log. It may
	// still be committed. A retry with the same producer sequence is safe.
	ErrOutcomeUnknown = errors.New("leadership was lost while the append was in flight: it may or may not be stored")
	// ErrOverloaded means that the Raft group has reached its limit of uncommitted data. Nothing
	// was stored.
	ErrOverloaded = errors.New("the Raft group is overloaded: its log has too many uncommitted bytes")
	// ErrDiskStalled means that the leader's disk has not synced for an election timeout. Nothing
	// was stored.
	ErrDiskStalled = errors.New("the leader's disk has stalled")
	// ErrVoterClocksUnknown means that a majority of the voters have not reported their clocks
	// since the leader's node started. Nothing was stored.
	ErrVoterClocksUnknown = errors.New("the leader cannot accept appends yet: " +
		"it cannot timestamp records until a majority of the voters have reported their clock time")
	// ErrPayloadTooLarge means that the payload does not fit into an entry. Nothing was stored.
	ErrPayloadTooLarge = errors.New("payload exceeds the maximum size of a Raft log entry")
	// ErrStopped means that the replica has stopped or failed. If a proposal fails with ErrStopped,
	// its payload did not enter the log.
	ErrStopped = errors.New("the replica has stopped")
	// ErrAckedEntriesLost means that this replica's log lacks entries that it had acknowledged.
	ErrAckedEntriesLost = errors.New("the replica is quarantined: its log is missing entries that it had acknowledged")
	// ErrReadTimeout means that the leader could not confirm its leadership in time.
	ErrReadTimeout = errors.New(
		"read timed out: the leader could not confirm its leadership with a majority of replicas")
)

// NotLeaderError means that the replica is not the leader. Nothing was stored. Leader is the node
// of the last known leader, or 0 if there is none.
type NotLeaderError struct {
	Leader raftcore.NodeID
	Term   uint64
}

func (e *NotLeaderError) Error() string {
	if e.Leader == 0 {
		return fmt.Sprintf("the Raft group has no leader in term %d", e.Term)
	}
	return fmt.Sprintf("not the leader: node %d is the leader in term %d", e.Leader, e.Term)
}
