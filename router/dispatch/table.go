package dispatch

import (
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Hosted is a replica on this node, as others may use it.
type Hosted struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
	PID     *actor.PID
	Board   *actors.Board
	// Joined reports whether the replica was added to an existing Raft group since the node started.
	Joined bool
	// Admission is what the services have let in for the replica and not ended: theirs alone.
	Admission atomic.Value
	// Readers holds the recent fetches and traced appends of the replica, for consumer lag. Only the
	// services use it.
	Readers atomic.Value

	// The Router's own.
	target      uint64 // of the group, as the replica was told
	ticks       *actors.TickCount
	ended       bool                // the actor has stopped
	rests       bool                // it was told to, since its topic is deleted
	damage      *store.DamageError  // for which it has; nil = for another reason
	suspended   *store.DamageError  // the corrupt entry on which it has failed; it runs again after the repair
	repair      actors.RepairStatus // the latest that it was sent
	replacement raftcore.ReplicaID  // the replica that starts here once this one has stopped; 0 = none
	peersFailed []raftcore.NodeID   // whose replicas have said so
	told        telling
}

// hosting is which replicas are here. Tables share it until that changes.
type hosting struct {
	groups  map[raftcore.GroupID]*Hosted
	ids     []raftcore.GroupID // ascending
	version uint64
}

// Table is what the Router knows, at one moment. Never changed once published.
type Table struct {
	hosting
	Full []raftcore.NodeID // peers that have said lately that their disk has no room
	// Meta is the cluster's metadata as this node has applied it; never nil.
	Meta *metadata.State
	// Deleted are the replicas that this node has deleted, durably, and that metadata still order deleted.
	Deleted []metadata.Removal
}

// Hosted returns this node's replica of a group.
func (t *Table) Hosted(g raftcore.GroupID) (*Hosted, bool) {
	h, ok := t.groups[g]
	return h, ok
}

// Groups returns the groups with a replica here, ascending. It is shared and must not be written to.
func (t *Table) Groups() []raftcore.GroupID { return t.ids }

// SameGroups says whether the same replicas are here as in another table of the same Router.
func (t *Table) SameGroups(o *Table) bool { return t.version == o.version }

// Tables is where the Router publishes its table. The zero value is not usable; see NewTables.
type Tables struct {
	p    atomic.Pointer[Table]
	live atomic.Pointer[Liveness]
	// informed is a moment of the steady clock: all metadata that were committed before it are here. nil = not known since the start.
	informed atomic.Pointer[int64]
	// Findings is where the Controller says what it can't do.
	Findings actors.FindingBoard
	// Leaders is what other nodes say that they lead.
	Leaders Leaders
}

// NewTables returns a place with an empty table.
func NewTables() *Tables {
	t := &Tables{}
	t.p.Store(&Table{Meta: metadata.Empty()})
	return t
}

// Liveness returns who was heard of lately, as of the last tick.
func (t *Tables) Liveness() *Liveness { return t.live.Load() }

// Load returns the latest table.
func (t *Tables) Load() *Table { return t.p.Load() }
