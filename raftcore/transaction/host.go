package transaction

import (
	"sync/atomic"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Replica is the Raft leader on which a Coordinator or a Participant runs, for one term. It calls
// each callback exactly once, after the method that took the callback has returned. It does not
// retain the commands that are passed to it.
type Replica interface {
	// ProposeCoordinatorCommand and ProposeParticipantCommand replicate a command. If the callback
	// receives an error that is not of type Error, the outcome is unknown and the command may still
	// be applied.
	ProposeCoordinatorCommand(c *coordinatorv1.TransactionCommand, then func(CommandResult, error))
	ProposeParticipantCommand(c *coordinatorv1.ParticipantCommand, then func(Effect, error))
	// ConfirmLeadership runs the callback once the replica has applied all commands that were
	// committed before the call.
	ConfirmLeadership(then func(error))
}

// Cluster gives access to the other Raft groups. Its methods must not block, and must not retain a
// message after they return.
type Cluster interface {
	// Send sends m to the leader of a Raft group, and may drop it. isRetry is true if an earlier
	// attempt got no response, so this node may be wrong about which node leads the Raft group.
	Send(to raftcore.GroupID, m *coordinatorv1.TransactionMessage, isRetry bool)
	// Respond sends m to the sender of a message, and may drop it.
	Respond(to Address, m *coordinatorv1.TransactionMessage)
	// CoordinatorOf returns the Raft group that coordinates a transactional ID.
	CoordinatorOf(id string) (raftcore.GroupID, bool)
	GroupStatus(g raftcore.GroupID) GroupStatus
	// MayReplace reports whether Raft group old is deleted, and g may be the same partition of a new
	// topic with the same name.
	MayReplace(g, old raftcore.GroupID) bool
}

// Address identifies the replica that has sent a message.
type Address struct {
	Node  raftcore.NodeID
	Group raftcore.GroupID
}

// GroupStatus is the status of a participant's Raft group in the cluster metadata.
type GroupStatus uint8

const (
	// GroupRunning means that the Raft group is in service, or is so new that this node's metadata
	// does not list it yet.
	GroupRunning GroupStatus = iota
	// GroupSoftDeleted means that the Raft group's topic is deleted, but can still be undeleted.
	GroupSoftDeleted
	// GroupDeleted means that the Raft group will never run again.
	GroupDeleted
)

// Config holds the dependencies of a Coordinator or a Participant.
type Config struct {
	Group    raftcore.GroupID
	Term     uint64
	Replica  Replica
	Cluster  Cluster
	Limits   Limits
	Counters *Counters
}

// Counters holds the transaction metrics of a node. They count what the node did as a leader.
type Counters struct {
	Committed, Aborted atomic.Uint64
	TimedOut           atomic.Uint64
	AbortedByOperator  atomic.Uint64
	// Transactions aborted because their coordinator had no record of them.
	Orphaned        atomic.Uint64
	ExpiredIDs      atomic.Uint64
	RejectedByLimit atomic.Uint64 // requests that exceeded Limits.IDs, Open or Participants
}

// Each calls f for every counter.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	const ended = "Transactions that this node's coordinators have ended, by result. aborted: " +
		"by the producer or its successor."
	f("transactions_ended_total", "result", "committed", ended, c.Committed.Load())
	f("transactions_ended_total", "result", "aborted", ended, c.Aborted.Load())
	f("transactions_ended_total", "result", "timed_out", ended, c.TimedOut.Load())
	f("transactions_ended_total", "result", "aborted_by_operator", ended, c.AbortedByOperator.Load())
	f("transactions_orphaned_total", "", "", "Transactions that a Raft group led by this node aborted because their "+
		"coordinator no longer knew them. Expected only after a disaster recovery.", c.Orphaned.Load())
	f("transactional_ids_expired_total", "", "", "Unused transactional IDs that this node's coordinators have deleted.",
		c.ExpiredIDs.Load())
	f("transaction_requests_over_limit_total", "", "",
		"Requests that this node rejected because of a limit on transactional IDs, "+
			"open transactions or partitions per transaction.", c.RejectedByLimit.Load())
}

// resendMillisMin and resendMillisMax bound the interval between attempts to send a message. The
// minimum is longer than a clock tick, so that a message sent just before a tick is not resent on
// that tick.
const resendMillisMin, resendMillisMax = 150, 1000

// resendTimer schedules the attempts to send one message. With the zero value, the first attempt is
// due immediately.
type resendTimer struct {
	dueMillis int64
	attempts  int
}

// startAttemptIfDue reports whether an attempt to send is due. If so, it counts the attempt and
// schedules the next one.
func (t *resendTimer) startAttemptIfDue(nowMillis int64) (isDue, isRetry bool) {
	if nowMillis < t.dueMillis {
		return false, false
	}
	t.attempts++
	t.dueMillis = nowMillis + min(resendMillisMin*int64(1+t.attempts/8), resendMillisMax)
	return true, t.attempts > 1
}
