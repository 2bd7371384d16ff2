package dispatch

import (
	"errors"
	"fmt"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file handles a corrupt replica that cannot be repaired in place (repair.go handles the other
// cases). The steps are:
//
//  1. If the replica cannot keep running, it stops and is durably marked as corrupt.
//  2. The node reports the corruption to the Controller.
//  3. The Controller assigns a new replica to the same node.
//  4. The old replica stops, and the new one starts empty.
//
// A replica that is marked as corrupt never runs again, even after a restart. The node shuts down
// if the metadata replica is marked, or if data shared by all Raft groups is corrupt.

// corruptionDetectedMsg notifies the Router of corruption that the store has detected.
type corruptionDetectedMsg struct{ *store.CorruptionError }

// corruptionMarkSyncedMsg notifies the Router that a corruption mark (the stored record that a
// replica is corrupt and must never run again) has been fsynced.
type corruptionMarkSyncedMsg struct{ store.Mark }

// handleCorruption routes a corruption report from the store. A corrupt log entry is reported to
// the Repairer actor, and other corruption to the affected replica. If the corrupt data belongs to
// no Raft group, the node stops.
func (b *replicaReconciler) handleCorruption(ctx actor.Context, d *store.CorruptionError) {
	h := b.replicasByGroup[d.Group]
	switch {
	case d.Group == 0:
		b.cfg.Writer.OnFailure(d)
	case b.requestRepair(ctx, d):
		// The entry of an empty replica can be part of a partial copy, which the Repairer ignores.
		if h != nil && !h.actorStopped && isEmptyReplica(h.Status.Load()) {
			ctx.Send(h.PID, &actors.CorruptionDetected{Err: d})
		}
	// Ignore the corruption report if the replica was deleted or is already known to be corrupt. If
	// the corrupt data is ever read again, the store reports it again.
	case h == nil || h.corruption != nil || h.corruptionAwaitingRepair != nil:
	case h.actorStopped: // the replica's actor stopped before this report arrived
		b.recordCorruptReplica(h, d)
		b.writeCorruptionMark(ctx, h)
	// Notify the replica of the corruption, unless the replica is already waiting to be replaced.
	// Notifying a waiting replica could make it reread the corrupt value and trigger another
	// report, in an endless loop.
	case !isAwaitingReplacement(h.Status.Load()):
		ctx.Send(h.PID, &actors.CorruptionDetected{Err: d})
	}
}

func isEmptyReplica(s *actors.Status) bool { return s != nil && s.Last == 0 }

func isAwaitingReplacement(s *actors.Status) bool {
	return s != nil && s.Damage != "" && s.Repair == actors.NoRepair
}

// recordCorruptReplica records that a replica has stopped because its data is corrupt.
func (b *replicaReconciler) recordCorruptReplica(h *ReplicaHandle, d *store.CorruptionError) {
	h.corruption = d
	b.cfg.Counters.ReplicasDamaged.Add(1)
	b.cfg.Replica.Logger.Error("replica is corrupt; it was stopped and must be replaced",
		"group", h.Group, "what", b.raftGroupDisplayName(h.Group), "file", d.File, "err", d)
}

// raftGroupDisplayName describes a Raft group for log messages.
func (r *routerState) raftGroupDisplayName(g raftcore.GroupID) string {
	t, partition, ok := r.meta.Partition(g)
	switch {
	case g == raftcore.MetadataGroup:
		return "the metadata Raft group"
	case !ok:
		return "unknown topic"
	case t == r.meta.Coordinators():
		return fmt.Sprintf("consumer group coordinator %d", partition)
	}
	return fmt.Sprintf("topic %s partition %d", t.GetName(), partition)
}

// writeCorruptionMark durably marks a replica as corrupt. Its actor must have stopped, so that the
// mark is ordered after all of its writes.
func (b *replicaReconciler) writeCorruptionMark(ctx actor.Context, h *ReplicaHandle) {
	m := store.Mark{Group: h.Group, Replica: h.Replica, File: h.corruption.File, Reason: fmt.Sprint(h.corruption.Err)}
	w := &actors.WriteRequest{
		Batch:             new(store.Batch),
		Sync:              true,
		Requester:         ctx.Self(),
		CompletionMessage: &corruptionMarkSyncedMsg{m},
	}

	store.PutCorruptMark(w.Batch, m)
	ctx.Send(b.logWriter, w)
}

func (b *replicaReconciler) handleCorruptionMarkSynced(m store.Mark) {
	h := b.replicasByGroup[m.Group]
	switch {
	case m.Group == raftcore.MetadataGroup:
		b.cfg.Writer.OnFailure(fmt.Errorf("the metadata Raft group: %w", h.corruption))
	case h != nil && h.Replica == m.Replica:
		// The replica that was marked as corrupt still exists, so publish the mark in its status.
		h.Status.Mark(m, b.cfg.Replica.Node)
	}
}

// addCorruptReplica registers a replica that was marked as corrupt before the node started. The
// replica gets no actor, so messages to it become dead letters.
func (b *replicaReconciler) addCorruptReplica(ctx actor.Context, m store.Mark) {
	h := &ReplicaHandle{
		Group:        m.Group,
		Replica:      m.Replica,
		Status:       &actors.PublishedStatus{Changes: b.replicaStatusCache.statusChanges},
		tickCounter:  &actors.TickCount{},
		actorStopped: true,
		PID:          actor.NewPID(ctx.Self().Address, fmt.Sprintf("g%d-damaged", m.Group)),
		corruption:   &store.CorruptionError{Group: m.Group, File: m.File, Err: errors.New(m.Reason)},
	}

	h.Status.Mark(m, b.cfg.Replica.Node)
	b.registerReplica(h)
}

// replaceReplica stops a replica that is corrupt or has no room for a snapshot, and then starts
// another one in its place.
func (b *replicaReconciler) replaceReplica(ctx actor.Context, h *ReplicaHandle, newID raftcore.ReplicaID) {
	stopping := h.replacementReplicaID != 0
	h.replacementReplicaID = newID
	switch {
	case h.actorStopped:
		b.createReplacementReplica(ctx, h)
	case !stopping:
		ctx.Stop(h.PID)
	}
}

// createReplacementReplica overwrites the stored identity of a stopped replica with that
// of its replacement. This is a single write, so exactly one of the two replicas exists after a
// crash. It deletes no data.
func (b *replicaReconciler) createReplacementReplica(ctx actor.Context, h *ReplicaHandle) {
	message := "replacing a corrupt replica"
	if target, ok := b.meta.Target(h.Group); ok && target.Damage == "" && h.corruption == nil {
		message = "replacing a replica on the same node"
	} else if h.corruption == nil {
		// If h.corruption is set, recordCorruptReplica has already incremented this counter.
		b.cfg.Counters.ReplicasDamaged.Add(1)
	}

	b.cfg.Replica.Logger.Warn(message, "group", h.Group, "what", b.raftGroupDisplayName(h.Group), "replica", h.Replica,
		"by", h.replacementReplicaID)
	b.unregisterReplica(h)
	b.scheduleRoutingTablePublish(ctx)
	b.tombstones.add(h.Group, h.Replica)
	b.groupsBeingCreated[h.Group] = true

	w := &actors.WriteRequest{
		Batch:     new(store.Batch),
		Sync:      true,
		Requester: ctx.Self(),
		CompletionMessage: &replicaCreatedMsg{
			group:               h.Group,
			replica:             h.replacementReplicaID,
			joinedExistingGroup: true,
		},
	}

	store.PutReplacementReplica(w.Batch, h.Group, h.replacementReplicaID)
	ctx.Send(b.logWriter, w)
}
