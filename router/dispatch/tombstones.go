package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file tracks the tombstones of deleted replicas, and removes those of purged topics.
//
// A deleted replica must never be recreated, because it could vote twice in one term. Only the local
// metadata creates replicas (invariant 22), and it never lists a purged Raft group again. The tombstone
// of such a group is therefore obsolete, provided that a restart cannot bring back older metadata.
//
// The order of writes ensures that. The metadata replica sends its changes to the LogWriter before it
// sends its new state to the Router, and a crash loses only the latest writes. A store that lacks the
// tombstone thus has the purge, also for an earlier release.

// tombstoneChecksPerTickMax keeps a large backlog of tombstones from blocking the Router.
const tombstoneChecksPerTickMax = 256

// tombstones records the local replicas that were deleted or replaced.
type tombstones struct {
	// lastDeleted holds the ID of each Raft group's most recently deleted replica.
	lastDeleted map[raftcore.GroupID]raftcore.ReplicaID
	// queue holds the keys of lastDeleted, in the order of their next check.
	queue []raftcore.GroupID
	// dueChecks counts the checks until the whole queue has been checked since the last change.
	dueChecks int
}

func (t *tombstones) add(g raftcore.GroupID, r raftcore.ReplicaID) {
	last, isKnown := t.lastDeleted[g]
	if !isKnown {
		t.queue = append(t.queue, g)
	}
	t.lastDeleted[g] = max(last, r)
	t.recheckAll()
}

// recheckAll must be called whenever a tombstone may have become obsolete.
func (t *tombstones) recheckAll() { t.dueChecks = len(t.queue) }

// removeObsolete checks the next few tombstones, and returns the Raft groups of those it has removed.
func (t *tombstones) removeObsolete(isObsolete func(raftcore.GroupID) bool) (removed []raftcore.GroupID) {
	for range min(t.dueChecks, tombstoneChecksPerTickMax) {
		g := t.queue[0]
		t.queue = t.queue[1:]
		t.dueChecks--

		if isObsolete(g) {
			delete(t.lastDeleted, g)
			removed = append(removed, g)
		} else {
			t.queue = append(t.queue, g)
		}
	}
	return removed
}

// removeObsoleteTombstones runs on every tick. Its write needs no fsync, because a tombstone that
// survives a crash is removed again.
func (b *replicaReconciler) removeObsoleteTombstones(ctx actor.Context) {
	removed := b.tombstones.removeObsolete(b.isTombstoneObsolete)
	if len(removed) == 0 {
		return
	}

	batch := new(store.Batch)
	for _, g := range removed {
		store.DeleteTombstone(batch, g)
		delete(b.restartsAfterUndelete, g)
	}
	ctx.Send(b.logWriter, &actors.WriteRequest{Batch: batch})
}

func (b *replicaReconciler) isTombstoneObsolete(g raftcore.GroupID) bool {
	// A newer replica is stored under the tombstone's key.
	hasReplica := b.storedReplicaID(g) != 0 || b.groupsBeingCreated[g]
	return !hasReplica && b.pendingRemovals[g] == nil && isPurged(b.meta, g)
}

// isPurged reports whether Raft group g belonged to a topic that is permanently deleted.
func isPurged(meta *metadata.State, g raftcore.GroupID) bool {
	_, _, isListed := meta.Partition(g)
	return !isListed && g != raftcore.MetadataGroup && g < meta.Allocators().Group && !meta.Waits(g)
}
