package queued

import (
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Cluster is the simulation in which the workload runs.
type Cluster interface {
	// After schedules f. It never calls f directly.
	After(d time.Duration, f func())
	// NowMillis returns the true Unix time.
	NowMillis() int64
	// ClockErrorMillis returns the largest difference between two wall clocks.
	ClockErrorMillis() int64
	// Leader returns a node that considers itself leader of Raft group g, or nil. That node may be
	// a deposed leader.
	Leader(g raftcore.GroupID) Node
	// ElectStaleLeader withholds metadata from one node, and soon tries to make it the leader of g.
	ElectStaleLeader(g raftcore.GroupID)
	InjectsFaults() bool
	// Sections returns the source of remote records without faults, or nil if there is no bucket.
	Sections() partition.SectionSource
	// SectionsWithFaults is like Sections, but its reads can fail.
	SectionsWithFaults() partition.SectionSource
	CountEvent(Event)
	Logf(format string, args ...any)
	// Failf reports a broken invariant.
	Failf(invariant, format string, args ...any)
}

// Node is one lifetime of a node's process, from its start to its crash.
type Node interface {
	IsRunning() bool
	// Dispatch passes a message to the node's replica of Raft group g.
	Dispatch(g raftcore.GroupID, msg any)
	// Metadata returns the node's own metadata, which may be stale.
	Metadata() *metadata.State
	Version() raftcore.Version
	// PublishedStatus returns the published state of the replica of g, or nil.
	PublishedStatus(g raftcore.GroupID) *actors.PublishedStatus
	SteadyMillis() int64
	// RejectsAppend reports whether the disks are too full for an append to g.
	RejectsAppend(g raftcore.GroupID) bool
	// View reads the node's store, without injected I/O errors.
	View() (store.View, error)
}

// Event is a kind of occurrence that the simulator counts, to show that simulations reach the cases
// being checked.
type Event int

// The events that the simulator counts.
const (
	Accepted Event = iota
	AcceptedLate
	Released
	Rejected
	Renewed
	WorkerCrashed
	RetriedAfterBackoff
	RedeliveredByNewLeader
	LastAttemptDelivered
	FetchCutShort
	EmptyOffsetsFound
	ForeignAckRejected
	StaleAckRejected
	ResetReceiptRejected
	RecoveredReceiptRejected
	DeadLetterWritten
	DeadRetried
	LossCounted
	QueueReset
	QueueDeleted
	DrainedOnFullDisks
	IdlePeriodChecked
	WorkerClosed
	LockInherited
	FailedAtOnce
	FailedInOutage
	Prefetched
	StraySubscribed
	FetchedAtRangeLimit
	NewRecordPassedOver
	LeadershipHandedOver
	WorkerSlowedDown
	DeadLettersWithheld
	EventKindCount
)
