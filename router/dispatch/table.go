package dispatch

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ReplicaHandle is the handle of a replica on this node.
type ReplicaHandle struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
	PID     *actor.PID
	Status  *actors.PublishedStatus
	// Joined is true if this replica was created after the node started, as a new member of an
	// existing Raft group.
	Joined bool
	// Admission tracks the proposals in flight to this replica, for admission control. The Router
	// does not use it.
	Admission atomic.Value
	// Readers holds the replica's recent fetches and traced appends, for consumer lag monitoring.
	// The Router does not use it.
	Readers atomic.Value
	// Traffic holds the counts of the replica's clients that the node has yet to add to its totals.
	// The Router does not use it.
	Traffic atomic.Value
	// ClientBytes counts the bytes of records that clients have appended to the replica or read from it.
	ClientBytes atomic.Uint64

	// The remaining fields are accessed only by the Router.
	lastSentMembershipID    uint64 // ID of the desired membership that was last sent to the replica
	tickCounter             *actors.TickCount
	actorStopped            bool // the actor has stopped
	stoppedForTopicDeletion bool
	corruption              *store.CorruptionError // the corruption that stopped the replica, if any
	// corruptionAwaitingRepair is set while the replica is stopped because of a corrupt log entry.
	// The replica restarts once that entry is repaired.
	corruptionAwaitingRepair *store.CorruptionError
	repairStatus             actors.RepairStatus // the last repair status sent to the replica
	replacementReplicaID     raftcore.ReplicaID  // the replica to start once this one has stopped; 0 if none
	peersWithFailedReplica   []raftcore.NodeID   // nodes that have reported a failed replica of this Raft group
	lastLeaderAnnouncement   sentLeaderAnnouncement
	nextDemotionTransferTick int
	lastLeaderReport         sentLeaderReport
}

// ServesFollowerReads reports whether the replica is a follower that is in sync, and may therefore
// serve consumers without contacting the leader. Use an actors.Watch to be notified when the result
// changes.
func (h *ReplicaHandle) ServesFollowerReads() bool {
	st := h.Status.Load()
	return st != nil && st.InSync && !h.Status.Stopped()
}

// localReplicaSet is an immutable set of this node's replicas. Successive routing tables share one
// set until a replica is added or removed.
type localReplicaSet struct {
	replicasByGroup map[raftcore.GroupID]*ReplicaHandle
	groupIDs        []raftcore.GroupID // the keys of replicasByGroup, ascending
	changeCount     uint64
}

// Table is a snapshot of the Router's replicas and metadata. It is immutable once published.
type Table struct {
	localReplicaSet
	Full []raftcore.NodeID // peers that recently reported a full disk
	// Meta is the cluster's metadata as this node has applied it; never nil.
	Meta *metadata.State
	// Deleted lists the replicas that this node has durably deleted. A replica stays in the list
	// until the cluster metadata confirms its deletion.
	Deleted []metadata.Removal

	capacity *capacity.Node // nil unless a Router has published the table
	changed  *async.Signal
}

// NextChange returns a channel that is closed when the Router next publishes a table, the metadata
// replica applies an entry, or the node learns of a new leader. Call it before reading the state to wait
// for, from the latest table.
func (t *Table) NextChange() <-chan struct{} { return t.changed.Next() }

// NewTable returns a routing table that no Router has published, for a fake of Core.
func NewTable(meta *metadata.State, replicas ...*ReplicaHandle) *Table {
	t := &Table{Meta: meta, changed: new(async.Signal)}
	t.replicasByGroup = make(map[raftcore.GroupID]*ReplicaHandle, len(replicas))
	for _, h := range replicas {
		t.replicasByGroup[h.Group] = h
	}

	t.groupIDs = slices.Sorted(maps.Keys(t.replicasByGroup))
	return t
}

// Replica returns this node's replica of Raft group g, or false if it has none.
func (t *Table) Replica(g raftcore.GroupID) (*ReplicaHandle, bool) {
	h, ok := t.replicasByGroup[g]
	return h, ok
}

// Groups returns the Raft groups that have a local replica, in ascending order. The caller must not
// modify the slice.
func (t *Table) Groups() []raftcore.GroupID { return t.groupIDs }

// SameGroups reports whether routing tables t and o list the same local replicas. Both tables must
// come from the same Router.
func (t *Table) SameGroups(o *Table) bool { return t.changeCount == o.changeCount }

// Tables holds the state that the Router publishes. The zero value is not usable; see NewTables.
type Tables struct {
	routingTable atomic.Pointer[Table]
	liveness     atomic.Pointer[Liveness]
	// metadataConfirmedAtMillis is the last time at which the local metadata was known to include
	// all committed changes, in milliseconds of the monotonic clock. It is nil until the metadata
	// leader first confirms that.
	metadataConfirmedAtMillis atomic.Pointer[int64]
	// Findings holds the replica placement problems that the Controller cannot resolve.
	Findings actors.PublishedFindings
	// Leaders caches the leaderships that other nodes have announced.
	Leaders Leaders

	capacity capacity.Node
	changed  async.Signal // see Table.NextChange
}

// NewTables returns a Tables with an empty routing table.
func NewTables() *Tables {
	t := &Tables{}
	t.routingTable.Store(&Table{Meta: metadata.EmptyState(), changed: &t.changed})
	return t
}

// Liveness returns the liveness of the cluster's nodes as of the last tick.
func (t *Tables) Liveness() *Liveness { return t.liveness.Load() }

// Load returns the latest published routing table.
func (t *Tables) Load() *Table { return t.routingTable.Load() }

// IsMetadataCurrent reports whether the node follows a metadata leader, and has applied an entry of
// that leader's term.
func (t *Table) IsMetadataCurrent() bool {
	h, ok := t.Replica(raftcore.MetadataGroup)
	if !ok {
		return false
	}

	st := h.Status.Load()
	return st != nil && st.Leader != 0 && st.AppliedTerm == st.Term
}
