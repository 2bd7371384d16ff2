package dispatch

import (
	"maps"
	"math"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// routerState is the state that all components of a Router share: the local replicas and the
// cluster metadata.
type routerState struct {
	cfg        Config
	logWriter  *actor.PID
	clockActor *actor.PID
	// logRepairer is the actor that repairs corrupt log entries. It is nil until first needed.
	logRepairer *actor.PID
	// logCleaner is the actor that compacts partitions. It is nil until first needed.
	logCleaner *actor.PID
	meta       *metadata.State

	replicasByGroup map[raftcore.GroupID]*ReplicaHandle
	groupIDs        []raftcore.GroupID // the keys of replicasByGroup, ascending
	replicasByPID   map[string]*ReplicaHandle
	// diskFullReportTicksLeft maps each peer that has reported a full disk to the number of ticks
	// until that report expires.
	diskFullReportTicksLeft map[raftcore.NodeID]int
	fillingDisks            fillingDisks
	unconfirmedDeletions    func() []metadata.Removal
	replicaStatusCache      replicaStatusCache

	publishedReplicas localReplicaSet // the replicas in the latest published Table
	// replicaSetChanged is set if replicasByGroup has changed since the Table was published.
	// tablePublishScheduled is set while a publishRoutingTableMsg message is in the Router's
	// mailbox.
	replicaSetChanged, tablePublishScheduled bool
}

// registerReplica adds a replica to the Router's set of local replicas.
func (r *routerState) registerReplica(h *ReplicaHandle) {
	if i, ok := slices.BinarySearch(r.groupIDs, h.Group); !ok {
		r.groupIDs = slices.Insert(r.groupIDs, i, h.Group)
	}
	r.replicasByGroup[h.Group] = h
	r.replicasByPID[h.PID.Id] = h
	r.replicaSetChanged = true
	r.replicaStatusCache.needsRebuild = true
}

// unregisterReplica removes a replica from the Router's set of local replicas.
func (r *routerState) unregisterReplica(h *ReplicaHandle) {
	if i, ok := slices.BinarySearch(r.groupIDs, h.Group); ok {
		r.groupIDs = slices.Delete(r.groupIDs, i, i+1)
	}
	delete(r.replicasByGroup, h.Group)
	delete(r.replicasByPID, h.PID.Id)
	r.replicaSetChanged = true
	r.replicaStatusCache.needsRebuild = true
}

// scheduleRoutingTablePublish schedules publishing the routing table after the messages that are
// already in the Router's mailbox. This batches changes, because publishing copies the whole table.
func (r *routerState) scheduleRoutingTablePublish(ctx actor.Context) {
	if !r.tablePublishScheduled {
		r.tablePublishScheduled = true
		ctx.Send(ctx.Self(), publishRoutingTableMsg{})
	}
}

func (r *routerState) publishRoutingTable() {
	r.tablePublishScheduled = false
	if r.replicaSetChanged {
		r.replicaSetChanged = false
		r.publishedReplicas = localReplicaSet{
			maps.Clone(r.replicasByGroup), slices.Clone(r.groupIDs), r.publishedReplicas.changeCount + 1,
		}
	}

	r.publishSmallestMemory()
	r.cfg.Tables.routingTable.Store(&Table{
		capacity:        &r.cfg.Tables.capacity,
		changed:         &r.cfg.Tables.changed,
		localReplicaSet: r.publishedReplicas,
		Full:            slices.Sorted(maps.Keys(r.diskFullReportTicksLeft)),
		Meta:            r.meta,
		Deleted:         r.unconfirmedDeletions(),
	})
	r.cfg.Tables.changed.Notify()
}

// isTopicPermanentlyDeleted reports whether, according to the local metadata, the topic existed and
// is permanently deleted.
func (r *routerState) isTopicPermanentlyDeleted(id uint64) bool {
	meta := r.cfg.Tables.Load().Meta
	_, ok := meta.Topic(id)
	_, waits := meta.DeletedTopic(id)
	return !ok && !waits && id < meta.Allocators().Topic
}

// topicUnreadableUntil returns the time until which a deletion kept a topic unreadable, in Unix
// milliseconds. It returns math.MaxInt64 if the topic is deleted now but can still be undeleted.
// Otherwise it returns the time of the latest undelete, or 0 if there was none.
func (r *routerState) topicUnreadableUntil(id uint64) int64 {
	meta := r.cfg.Tables.Load().Meta
	if _, waits := meta.DeletedTopic(id); waits {
		return math.MaxInt64
	}
	t, _ := meta.Topic(id)
	return t.GetUndeletedMs()
}

// newReplicaPlacementValidator returns a function that reports whether the metadata places a given
// replica of Raft group g on a given node. Replicas use it to verify the senders of Raft messages
// (invariant 16 in docs/internals/invariants.md).
func (r *routerState) newReplicaPlacementValidator(g raftcore.GroupID) func(raftcore.ReplicaID, raftcore.NodeID) bool {
	return func(id raftcore.ReplicaID, n raftcore.NodeID) bool { return r.cfg.Tables.Load().Meta.Vouches(g, id, n) }
}
