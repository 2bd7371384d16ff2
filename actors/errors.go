package actors

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// How a Transfer may end without success, beside *NotLeaderError and ErrStopped.
var (
	// ErrNoSuccessor: no voter that could take over is caught up and was heard of lately, or not the one named.
	ErrNoSuccessor = errors.New("cannot transfer leadership: no eligible voter is reachable and caught up with the leader")
	// ErrTransferTimeout: nobody had taken over after an election timeout. The old leader goes on, or another
	// is being elected.
	ErrTransferTimeout = errors.New("leadership transfer did not complete within an election timeout")
	// ErrTransferUnderWay: leadership is being handed to another replica.
	ErrTransferUnderWay = errors.New("a leadership transfer to another replica is already in progress")
)

// How a Propose or a ReadEnd may end without success.
var (
	// ErrOutcomeUnknown: leadership was lost after the payload entered the log. It may or may not come to be
	// committed; a retry under the same producer sequence is safe.
	ErrOutcomeUnknown = errors.New("leadership was lost while the append was in flight: it may or may not be stored")
	// ErrOverloaded: the group's log has as much uncommitted as it may have. Nothing was stored.
	ErrOverloaded = errors.New("the Raft group is overloaded: its log has too many uncommitted bytes")
	// ErrDiskStalled: the leader's disk has not synced for an election timeout. Nothing was stored.
	ErrDiskStalled = errors.New("the leader's disk has stalled")
	// ErrNoTime: the leader has not heard the clocks of most voters since its node started. Nothing was stored.
	ErrNoTime = errors.New("the leader cannot accept appends yet: it cannot timestamp records until a majority of the voters have reported their clock time")
	// ErrTooLarge: the payload does not fit into an entry. Nothing was stored.
	ErrTooLarge = errors.New("payload exceeds the maximum size of a Raft log entry")
	// ErrStopped: the replica has stopped or failed. For a Propose: before the payload entered the log.
	ErrStopped = errors.New("the replica has stopped")
	// ErrQuarantined: this replica's log is behind what it once acknowledged.
	ErrQuarantined = errors.New("the replica is quarantined: its log is missing entries that it had acknowledged")
	// ErrReadTimeout: the leader could not confirm its leadership in time.
	ErrReadTimeout = errors.New("read timed out: the leader could not confirm its leadership with a majority of replicas")
)

// NotLeaderError: the replica does not lead. Nothing was stored. Leader is the node that leads as far as
// the replica knows; 0 = none known.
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
