package transaction

import (
	"sync/atomic"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Replica is the Raft leader on which a Coordinator or a Participant runs, for one term. It calls
// each callback exactly once, and never before the method that received it has returned. It does
// not keep the commands.
type Replica interface {
	// ProposeTransaction and ProposeParticipant replicate a command. If the callback receives an
	// error other than an Error, the command may still be applied.
	ProposeTransaction(c *coordinatorv1.TransactionCommand, then func(Result, error))
	ProposeParticipant(c *coordinatorv1.ParticipantCommand, then func(Effect, error))
	// ConfirmLeadership calls then once the state includes all commands that were committed before
	// the call.
	ConfirmLeadership(then func(error))
}

// Cluster gives access to the other Raft groups. Its methods must not block or keep a message.
type Cluster interface {
	// Send sends m to the leader of a Raft group, and may drop it. If isRetry is set, the known
	// leader may be wrong.
	Send(to raftcore.GroupID, m *coordinatorv1.TransactionMessage, isRetry bool)
	// Respond sends m to the sender of a message, and may drop it.
	Respond(to Address, m *coordinatorv1.TransactionMessage)
	// CoordinatorOf returns the Raft group that coordinates a transactional ID.
	CoordinatorOf(id string) (raftcore.GroupID, bool)
	GroupStatus(g raftcore.GroupID) GroupStatus
}

// Address identifies the replica that has sent a message.
type Address struct {
	Node  raftcore.NodeID
	Group raftcore.GroupID
}

// GroupStatus is the status of a participant's Raft group in the cluster metadata.
type GroupStatus uint8

const (
	// GroupRunning also covers a group that is too new for the local metadata.
	GroupRunning GroupStatus = iota
	// GroupSuspended means that the group's topic is deleted, but can be undeleted.
	GroupSuspended
	// GroupDeleted means that the group will never run again.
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
	Orphaned           atomic.Uint64 // transactions that a participant aborted on its own
	ExpiredIDs         atomic.Uint64
	RejectedByLimit    atomic.Uint64 // requests that exceeded Limits.IDs, Open or Participants
}

// Each calls f for every counter.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	const ended = "Transactions that this node's coordinators have ended, by result. aborted: by the producer or its successor."
	f("transactions_ended_total", "result", "committed", ended, c.Committed.Load())
	f("transactions_ended_total", "result", "aborted", ended, c.Aborted.Load())
	f("transactions_ended_total", "result", "timed_out", ended, c.TimedOut.Load())
	f("transactions_ended_total", "result", "aborted_by_operator", ended, c.AbortedByOperator.Load())
	f("transactions_orphaned_total", "", "", "Transactions that a Raft group led by this node aborted because their coordinator no longer knew them. Expected only after a disaster recovery.", c.Orphaned.Load())
	f("transactional_ids_expired_total", "", "", "Unused transactional IDs that this node's coordinators have deleted.", c.ExpiredIDs.Load())
	f("transaction_requests_over_limit_total", "", "", "Requests that this node rejected because of a limit on transactional IDs, open transactions or partitions per transaction.", c.RejectedByLimit.Load())
}

// Intervals between the attempts to send a message. The first is longer than a tick, so that a
// message that was sent just before the tick is not repeated.
const resendMillisMin, resendMillisMax = 150, 1000

// resendTimer schedules the attempts to send one message. The zero value is due.
type resendTimer struct {
	dueMillis int64
	attempts  int
}

// takeAttempt reports whether an attempt is due, and schedules the next one.
func (t *resendTimer) takeAttempt(nowMillis int64) (isDue, isRetry bool) {
	if nowMillis < t.dueMillis {
		return false, false
	}
	t.attempts++
	t.dueMillis = nowMillis + min(resendMillisMin*int64(1+t.attempts/8), resendMillisMax)
	return true, t.attempts > 1
}
