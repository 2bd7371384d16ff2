package admin

import (
	"context"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Deps holds the components that the admin operations use.
type Deps struct {
	*request.Deps
	Status *inspect.Collector
	Limits AppendLimits
	Logs   PartitionLogs
}

// AppendLimits reports what the write path accepts, for topic descriptions.
type AppendLimits interface {
	// RecordBytesMax returns the size of the largest record that a topic accepts.
	RecordBytesMax(topicID uint64) uint32
}

// PartitionLogs gives access to the stored logs of this node's partition replicas.
type PartitionLogs interface {
	// AwaitLinearizable confirms that h is the leader, and waits until its store has every record
	// that was acknowledged before the call.
	AwaitLinearizable(ctx context.Context, h *dispatch.ReplicaHandle) error
	// WithStoreView calls f with a read view of the store. If f returns a corruption error, it also
	// notifies the replica.
	WithStoreView(h *dispatch.ReplicaHandle, f func(v store.View, prefix []byte, generation uint64) error) error
	// ProposeAndAwaitStored proposes a partition command and waits until its effect is in the
	// store.
	ProposeAndAwaitStored(ctx context.Context, h *dispatch.ReplicaHandle, command partition.Command) error
	// DeleteRecords deletes the records before an offset on all replicas.
	DeleteRecords(ctx context.Context, h *dispatch.ReplicaHandle, before raftcore.Offset) error
}

// Admin holds the admin operations of a node. Each field covers one area.
type Admin struct {
	Topics    *TopicAdmin
	Placement *PlacementAdmin
	Packs     *PackAdmin
	Nodes     *NodeAdmin
	Access    *AccessAdmin
	Local     *Local
}

// Local presents the admin operations to protocols such as Kafka. broker.Local embeds it.
type Local struct {
	deps  *Deps
	admin *Admin
}

// New returns the admin operations of a node.
func New(d *Deps) *Admin {
	a := &Admin{
		Topics:    &TopicAdmin{deps: d},
		Placement: &PlacementAdmin{deps: d},
		Packs:     &PackAdmin{deps: d},
		Nodes:     &NodeAdmin{deps: d, removalSlot: make(chan struct{}, 1)},
		Access:    &AccessAdmin{deps: d, changes: &accessQueue{deps: d}},
	}
	a.Local = &Local{deps: d, admin: a}
	return a
}
