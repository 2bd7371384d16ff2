package dispatch

import (
	"errors"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file "parks" the replicas of a topic that is deleted but can still be undeleted. A parked
// replica keeps its data but has no running actor.
//
//   - When the topic is deleted, the actor stops. The replica is parked once its writes are stored.
//   - When the topic is undeleted, the actor restarts from the stored data.
//   - When the undelete period ends, the replica is deleted like any other (reconcile.go).
//
// A failed replica is not parked. It is already inactive, and is still failed after an undelete.

// proposalIDsPerActorStart is how many proposal sequence numbers a replica may use per start of its
// actor. Each restart gets a new range, which keeps the numbers unique. A range lasts twelve days
// at a million proposals per second.
const proposalIDsPerActorStart = 1 << 40

// deletedTopicReplica is a replica of a deleted topic. It keeps its local data but has no running
// actor.
type deletedTopicReplica struct {
	replica       raftcore.ReplicaID
	writesFlushed bool // all of the replica's writes are stored, so it can be restarted
}

// stoppedReplicaFlushedMsg notifies the Router that all writes of a parked replica (a stopped
// replica of a deleted topic) are stored.
type stoppedReplicaFlushedMsg struct {
	group   raftcore.GroupID
	replica raftcore.ReplicaID
}

// stopReplicasOfDeletedTopics stops the replicas of newly deleted topics and keeps their data.
// before is the previous metadata.
func (b *replicaReconciler) stopReplicasOfDeletedTopics(ctx actor.Context, before *metadata.State) {
	for _, d := range b.meta.Deleted() {
		if was, _ := before.DeletedTopic(d.GetTopic().GetTopicId()); was != d {
			b.stopTopicReplicas(ctx, d.GetTopic())
		}
	}
}

func (b *replicaReconciler) stopTopicReplicas(ctx actor.Context, t *metav1.Topic) {
	for _, p := range t.GetPartitions() {
		b.stopReplicaKeepingData(ctx, raftcore.GroupID(p.GetGroupId()))
	}
}

func (b *replicaReconciler) stopReplicaKeepingData(ctx actor.Context, g raftcore.GroupID) {
	h := b.replicasByGroup[g]
	rm := b.pendingRemovals[g]
	if h == nil || h.actorStopped || h.stoppedForTopicDeletion || rm != nil && rm.phase == phaseStopping {
		return
	}
	h.stoppedForTopicDeletion = true
	ctx.Stop(h.PID)
}

// unregisterAndFlushReplica removes a stopped replica from the routing table but keeps its data. It
// queues an empty write, whose completion shows that the replica's earlier writes are stored. The
// replica must not restart before then, or it would load an incomplete log.
func (b *replicaReconciler) unregisterAndFlushReplica(ctx actor.Context, h *ReplicaHandle) {
	b.unregisterReplica(h)
	b.deletedTopicReplicas[h.Group] = deletedTopicReplica{replica: h.Replica}
	b.scheduleRoutingTablePublish(ctx)
	ctx.Send(b.logWriter, &actors.WriteRequest{
		Batch:             new(store.Batch),
		Requester:         ctx.Self(),
		CompletionMessage: &stoppedReplicaFlushedMsg{h.Group, h.Replica},
	})
}

// handleStoppedReplicaFlushed records that a stopped replica's writes are stored, so that it can be
// restarted. It restarts the replica now if its topic has been undeleted.
func (b *replicaReconciler) handleStoppedReplicaFlushed(ctx actor.Context, m *stoppedReplicaFlushedMsg) {
	if b.deletedTopicReplicas[m.group].replica != m.replica { // the replica has since been deleted
		return
	}
	b.deletedTopicReplicas[m.group] = deletedTopicReplica{m.replica, true}
	if t, n, ok := b.meta.Partition(m.group); ok {
		b.reconcilePartition(ctx, t.GetPartitions()[n])
	}
}

// restartIfUndeleted restarts the local replica of Raft group g after its topic has been undeleted.
// It does nothing if the replica was not stopped for a topic deletion. The first replica in the
// member list campaigns immediately.
//
// It returns false only if the restart must wait until the stopped replica's writes are stored.
func (b *replicaReconciler) restartIfUndeleted(ctx actor.Context, g metadata.Group) bool {
	r, isParked := b.deletedTopicReplicas[g.ID]
	if !isParked {
		return true
	}
	if !r.writesFlushed {
		return false
	}

	delete(b.deletedTopicReplicas, g.ID)
	b.restartsAfterUndelete[g.ID]++
	b.replicaThrottler.startTickingReplica(ctx, b.spawnReplica(ctx, g.ID, r.replica, r.replica == g.Current[0].ID))
	b.scheduleRoutingTablePublish(ctx)
	return true
}

// storedReplicaID returns the ID of the local replica of g, whether it is running or stopped for a
// topic deletion. It returns 0 if there is none.
func (b *replicaReconciler) storedReplicaID(g raftcore.GroupID) raftcore.ReplicaID {
	if h := b.replicasByGroup[g]; h != nil {
		return h.Replica
	}
	return b.deletedTopicReplicas[g].replica
}

// loadDeletedTopicRaftGroups returns the Raft groups of topics that are deleted but can still be
// undeleted, according to the stored metadata. Their replicas are not spawned when the node starts.
func loadDeletedTopicRaftGroups(v store.View) (map[raftcore.GroupID]bool, error) {
	generation, err := store.CurrentKeyGeneration(v, raftcore.MetadataGroup)
	if errors.Is(err, store.ErrNoGroup) || errors.Is(err, store.ErrReplicaDeleted) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return metadata.LoadDeletedTopicGroups(v, store.StateMachineKeyPrefix(raftcore.MetadataGroup, generation))
}
