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

// This file parks the replicas of a topic that is deleted but can still be undeleted. A parked
// replica keeps its data and has no actor.
//
//	topic deleted --> actor stopped --> its writes are stored --> parked
//	topic undeleted --> spawned from the stored data, as after a node restart
//	undelete no longer possible --> deletion ordered, as for any replica (reconcile.go)
//
// A failed replica is not parked. It is already inactive, and is still failed after an undelete.

// proposalsPerRunMax spaces the proposal sequence numbers of successive runs of a replica, so that
// they never overlap. At a million proposals a second, one run would reach it after twelve days.
const proposalsPerRunMax = 1 << 40

// parkedReplica is a replica that has local data but no running actor.
type parkedReplica struct {
	replica       raftcore.ReplicaID
	writesFlushed bool // all its writes are stored, so it can be restarted
}

// parkFlushed notifies the Router that a replica which was stopped for a topic deletion has no more
// pending writes.
type parkFlushed struct {
	group   raftcore.GroupID
	replica raftcore.ReplicaID
}

// parkDeletedTopics stops the replicas of newly deleted topics and keeps their data. before is the
// previous metadata.
func (b *reconciler) parkDeletedTopics(ctx actor.Context, before *metadata.State) {
	for _, d := range b.meta.Deleted() {
		if was, _ := before.DeletedTopic(d.GetTopic().GetTopicId()); was != d {
			b.parkTopic(ctx, d.GetTopic())
		}
	}
}

func (b *reconciler) parkTopic(ctx actor.Context, t *metav1.Topic) {
	for _, p := range t.GetPartitions() {
		b.park(ctx, raftcore.GroupID(p.GetGroupId()))
	}
}

func (b *reconciler) park(ctx actor.Context, g raftcore.GroupID) {
	h, rm := b.groups[g], b.pendingRemovals[g]
	if h == nil || h.stopped || h.stoppedForTopicDeletion || rm != nil && rm.phase == phaseStopping {
		return
	}
	h.stoppedForTopicDeletion = true
	ctx.Stop(h.PID)
}

// finishParking removes a stopped replica from the routing table, and queues an empty write as a
// barrier. The replica may restart only after that write completes. Otherwise it would load its log
// while its earlier writes are still queued in the LogWriter.
func (b *reconciler) finishParking(ctx actor.Context, h *Hosted) {
	b.dropReplica(h)
	b.parked[h.Group] = parkedReplica{replica: h.Replica}
	b.publishSoon(ctx)
	ctx.Send(b.writer, &actors.Write{Batch: new(store.Batch), To: ctx.Self(), Done: &parkFlushed{h.Group, h.Replica}})
}

// handleParkFlushed records that a parked replica can be restarted, and restarts it if its topic
// has been undeleted.
func (b *reconciler) handleParkFlushed(ctx actor.Context, m *parkFlushed) {
	if b.parked[m.group].replica != m.replica { // the replica has since been deleted
		return
	}
	b.parked[m.group] = parkedReplica{m.replica, true}
	if t, n, ok := b.meta.Partition(m.group); ok {
		b.reconcilePartition(ctx, t.GetPartitions()[n])
	}
}

// unpark restarts g's local replica if it was stopped by a topic deletion that has been undone. As
// in a new group, the first replica campaigns immediately. unpark returns false if the replica must
// wait for its earlier writes.
func (b *reconciler) unpark(ctx actor.Context, g metadata.Group) bool {
	r, isParked := b.parked[g.ID]
	if !isParked {
		return true
	}
	if !r.writesFlushed {
		return false
	}
	delete(b.parked, g.ID)
	b.unparkCount[g.ID]++
	b.pacer.startTicks(ctx, b.spawn(ctx, g.ID, r.replica, r.replica == g.Current[0].ID))
	b.publishSoon(ctx)
	return true
}

// storedReplica returns the ID of the local replica of g, running or parked, or 0 if there is none.
func (b *reconciler) storedReplica(g raftcore.GroupID) raftcore.ReplicaID {
	if h := b.groups[g]; h != nil {
		return h.Replica
	}
	return b.parked[g].replica
}

// parkedGroups returns the Raft groups of topics that are deleted but can still be undeleted,
// according to the stored metadata. Their replicas are not spawned when the node starts.
func parkedGroups(v store.View) (map[raftcore.GroupID]bool, error) {
	generation, err := store.CurrentGeneration(v, raftcore.MetadataGroup)
	if errors.Is(err, store.ErrNoGroup) || errors.Is(err, store.ErrTombstone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return metadata.LoadDeletedTopicGroups(v, store.MachinePrefix(raftcore.MetadataGroup, generation))
}
