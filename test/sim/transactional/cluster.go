package transactional

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Cluster is the simulation in which the clients run.
type Cluster interface {
	Now() time.Duration
	// After schedules f. It never calls f directly.
	After(d time.Duration, f func())
	// Leader returns a node that considers itself leader of Raft group g, or nil. That node may be
	// a deposed leader.
	Leader(g raftcore.GroupID) Node
	// CoordinatorOf returns the Raft group that coordinates a transactional ID or a consumer group.
	CoordinatorOf(id string) raftcore.GroupID
	InjectsFaults() bool
	// AnyNodeWasPaused reports whether any node was ever paused.
	AnyNodeWasPaused() bool
	CountEvent(Event)
	Logf(format string, args ...any)
	// Failf reports a broken invariant.
	Failf(invariant, format string, args ...any)
}

// Node is one lifetime of a node's process, from its start to its crash. Implementations must be
// comparable, because Node is used as a map key.
type Node interface {
	IsRunning() bool
	// Dispatch passes a message to the node's replica of Raft group g.
	Dispatch(g raftcore.GroupID, msg any)
}

// Event is a kind of occurrence that the simulator counts, to show that simulations reach the cases
// being checked.
type Event int

// The events that the simulator counts.
const (
	Committed Event = iota
	Aborted
	ForciblyAborted // by a timeout or an operator
	ZombieFenced
	ProducerIDReplaced
	OldConnectionRejected
	AbortedRecordOmitted
	RecordCompacted
	EventKindCount
)
