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
	// Leader returns a node that claims to lead Raft group g, or nil. It may have been deposed.
	Leader(g raftcore.GroupID) Node
	// CoordinatorOf returns the Raft group that coordinates a transactional ID or a consumer group.
	CoordinatorOf(id string) raftcore.GroupID
	InjectsFaults() bool
	// AnyNodeWasPaused reports whether any node was ever paused.
	AnyNodeWasPaused() bool
	Count(Event)
	Logf(format string, args ...any)
	// Failf reports a broken invariant.
	Failf(invariant, format string, args ...any)
}

// Node is one run of a node's process, from a start to a crash. Values must be comparable.
type Node interface {
	IsRunning() bool
	// Dispatch passes a message to the node's replica of Raft group g.
	Dispatch(g raftcore.GroupID, msg any)
}

// Event is an occurrence that the simulator counts, to show that the checks are not vacuous.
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
