package dispatch

import (
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Hosted is the handle of a replica on this node.
type Hosted struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
	PID     *actor.PID
	Board   *actors.Board
	// Joined is set if the replica was added to an existing Raft group since the node started.
	Joined bool
	// Admission holds the replica's admission control state for in-flight requests. Only the client
	// services use it.
	Admission atomic.Value
	// Readers holds the replica's recent fetches and traced appends, from which consumer lag is
	// computed. Only the client services use it.
	Readers atomic.Value

	// The remaining fields are accessed only by the Router.
	sentTargetID            uint64 // ID of the last target membership sent to the replica
	ticks                   *actors.TickCount
	stopped                 bool               // the actor has stopped
	stoppedForTopicDeletion bool               // the actor was stopped because its topic is deleted
	corruption              *store.DamageError // the corruption that stopped the replica, if any
	// awaitedRepair is the corrupt entry that stopped the replica, which restarts after the repair.
	awaitedRepair    *store.DamageError
	repairStatus     actors.RepairStatus // the last repair status sent to the replica
	replacement      raftcore.ReplicaID  // the replica to start once this one has stopped; 0 if none
	failedPeers      []raftcore.NodeID   // nodes that have reported their replica of the group as failed
	lastAnnouncement announcement
}

// localReplicaSet is the set of local replicas. Successive Tables share it until it changes.
type localReplicaSet struct {
	groups  map[raftcore.GroupID]*Hosted
	ids     []raftcore.GroupID // the keys of groups, ascending
	version uint64
}

// Table is a snapshot of the Router's replicas and metadata. It is immutable once published.
type Table struct {
	localReplicaSet
	Full []raftcore.NodeID // peers that recently reported a full disk
	// Meta is the cluster's metadata as this node has applied it; never nil.
	Meta *metadata.State
	// Deleted lists the replicas that this node has durably deleted and whose deletion the metadata
	// has not confirmed yet.
	Deleted []metadata.Removal
}

// Hosted returns this node's replica of a group.
func (t *Table) Hosted(g raftcore.GroupID) (*Hosted, bool) {
	h, ok := t.groups[g]
	return h, ok
}

// Groups returns the groups with a local replica, in ascending order. The caller must not modify
// the slice.
func (t *Table) Groups() []raftcore.GroupID { return t.ids }

// SameGroups reports whether t has the same replicas as o, another table of the same Router.
func (t *Table) SameGroups(o *Table) bool { return t.version == o.version }

// Tables holds the state that the Router publishes. The zero value is not usable; see NewTables.
type Tables struct {
	table    atomic.Pointer[Table]
	liveness atomic.Pointer[Liveness]
	// metadataConfirmedAt is when the metadata was last known to be current, in milliseconds of the
	// monotonic clock. All changes committed before then have been applied locally. It is nil until
	// the metadata leader first responds.
	metadataConfirmedAt atomic.Pointer[int64]
	// Findings holds the problems that the Controller cannot resolve.
	Findings actors.FindingBoard
	// Leaders caches the leaderships that other nodes have announced.
	Leaders Leaders
}

// NewTables returns a Tables that holds an empty table.
func NewTables() *Tables {
	t := &Tables{}
	t.table.Store(&Table{Meta: metadata.EmptyState()})
	return t
}

// Liveness returns the liveness of the cluster's nodes as of the last tick.
func (t *Tables) Liveness() *Liveness { return t.liveness.Load() }

// Load returns the latest table.
func (t *Tables) Load() *Table { return t.table.Load() }
