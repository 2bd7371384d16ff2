package schemas

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Cluster is the simulation in which the workload runs.
type Cluster interface {
	// After schedules f. It never calls f directly.
	After(d time.Duration, f func())
	// Leader returns a node that considers itself leader of Raft group g, or nil.
	Leader(g raftcore.GroupID) Node
	InjectsFaults() bool
	CountEvent(Event)
	Logf(format string, args ...any)
	// Failf reports a broken invariant.
	Failf(invariant, format string, args ...any)
}

// Node is one lifetime of a node's process, from its start to its crash.
type Node interface {
	IsRunning() bool
	Dispatch(g raftcore.GroupID, msg any)
	Read(g raftcore.GroupID, from raftcore.Offset) (partition.Chunk, error)
}

// Event is a kind of occurrence that the simulator counts, to show that simulations reach the cases
// being checked.
type Event int

// The events that the simulator counts.
const (
	Registered Event = iota
	AppendConflicted
	ResponseLost
	RaceLost
	StaleLookup
	CompactedLogReplayed
	TombstonesMissed
	RecoveryLostSchema
	EventKindCount
)
