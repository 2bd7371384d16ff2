package dispatch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file creates and deletes local replicas to match the cluster metadata. It compares the
// desired and actual state after each applied entry, metadata snapshot and restart, so it need not
// see every change.
//
//   - A newly assigned replica is spawned after its initial state is fsynced.
//   - A replica receives its Raft group's desired membership, and applies it while it is the
//     leader.
//   - A deleted replica is stopped, and a tombstone in the store records its deletion. The node
//     then reports the deletion until the metadata confirms it. The tombstone stays until the
//     topic is purged (tombstones.go).
//   - A replaced replica is stopped, and its replacement is created without deleting the old data.
//
// Invariant: a replica is deleted only if the metadata explicitly requests it, never because the
// metadata does not mention the replica.

// tombstoneSyncedMsg notifies the Router that a replica's tombstone (the stored record of its
// deletion) has been fsynced.
type tombstoneSyncedMsg struct{ metadata.Removal }

// removalPhase is the progress of a replica's deletion.
type removalPhase uint8

const (
	phaseStopping         removalPhase = iota // the actor is stopping and may still write
	phaseWritingTombstone                     // the record of the deletion is being written to the store
	phaseDeleted                              // deleted locally, but the metadata has not confirmed the deletion yet
)

// pendingRemoval is a replica deletion in progress.
type pendingRemoval struct {
	metadata.Removal
	phase removalPhase
}

// replicaReconciler creates and deletes local replicas to match the cluster metadata.
type replicaReconciler struct {
	*routerState
	replicaThrottler *replicaThrottler

	// groupsBeingCreated holds the Raft groups for which a new local replica is being written to
	// the store.
	groupsBeingCreated map[raftcore.GroupID]bool
	tombstones         tombstones
	pendingRemovals    map[raftcore.GroupID]*pendingRemoval
	// deletedTopicReplicas holds the stopped replicas of deleted topics that can still be
	// undeleted.
	deletedTopicReplicas map[raftcore.GroupID]deletedTopicReplica
	// restartsAfterUndelete counts how often each replica was restarted after its topic was
	// undeleted.
	restartsAfterUndelete map[raftcore.GroupID]uint64
	replicaSpawnCount     uint64
}

func (b *replicaReconciler) handleMetadataApplied(ctx actor.Context, s *metadata.State) {
	before := b.meta
	b.meta = s
	b.tombstones.recheckAll()
	self := b.cfg.Replica.Node
	for g, rm := range b.pendingRemovals { // entries are independent, so order does not matter
		// The metadata no longer lists this deletion as pending, so stop tracking it.
		if rm.phase == phaseDeleted && !s.Removes(self, rm.Removal) {
			delete(b.pendingRemovals, g)
		}
	}

	b.publishRoutingTable()
	b.sendRetentionChanges(ctx, before)
	b.stopReplicasOfDeletedTopics(ctx, before)
	forEachChangedPartition(before, s, func(p *metav1.Partition) { b.reconcilePartition(ctx, p) })
	b.sendTargetMembership(ctx, raftcore.MetadataGroup)
	for _, order := range s.Removals(self) {
		b.removeReplica(ctx, order)
	}
}

// forEachChangedPartition calls f for each partition that was added or changed between two metadata
// states. The Raft groups of the consumer group coordinators count as partitions. A new state
// reuses the unchanged parts of the old state, so comparing pointers detects every change.
func forEachChangedPartition(before, after *metadata.State, f func(*metav1.Partition)) {
	for was, t := range after.ChangedTopics(before) {
		forEachChangedPartitionInTopic(was, t, f)
	}
	forEachChangedPartitionInTopic(before.Coordinators(), after.Coordinators(), f)
}

func forEachChangedPartitionInTopic(before, after *metav1.Topic, f func(*metav1.Partition)) {
	if before == after {
		return
	}

	was := before.GetPartitions()
	for i, p := range after.GetPartitions() {
		if i >= len(was) || was[i] != p {
			f(p)
		}
	}
}

// reconcilePartition creates the local replica of partition p if the metadata assigns one to this
// node. If the replica already exists, it sends the replica the desired membership of its Raft
// group. The replicas of a new Raft group start with the initial membership. Replicas added later
// start empty and receive a snapshot.
func (b *replicaReconciler) reconcilePartition(ctx actor.Context, p *metav1.Partition) {
	g := metadata.RaftGroupOfPartition(p)
	if !b.restartIfUndeleted(ctx, g) {
		return
	}

	b.sendTargetMembership(ctx, g.ID)
	if b.groupsBeingCreated[g.ID] || b.pendingRemovals[g.ID] != nil {
		return
	}

	here := func(m metadata.Member) bool { return m.Node == b.cfg.Replica.Node }
	wanted := slices.Concat(g.Open.Voters, g.Current)
	i := slices.IndexFunc(wanted, here)
	// Stop if the metadata assigns no replica to this node, or if the assigned replica was already
	// deleted.
	if i < 0 || wanted[i].ID <= b.tombstones.lastDeleted[g.ID] {
		return
	}

	me := wanted[i]
	if h := b.replicasByGroup[g.ID]; h != nil {
		if h.Replica < me.ID {
			b.replaceReplica(ctx, h, me.ID)
		}
		return
	}

	w := &actors.WriteRequest{Batch: new(store.Batch), Sync: true, Requester: ctx.Self()}
	if initial := slices.Index(g.Replicas, me); initial >= 0 {
		store.PutBirth(w.Batch, store.Birth{
			Group:            g.ID,
			Replica:          me.ID,
			Members:          g.Members(),
			InitStateMachine: InitialStateWriter(b.meta, g.ID),
		})

		w.CompletionMessage = &replicaCreatedMsg{
			group:               g.ID,
			replica:             me.ID,
			campaignImmediately: initial == 0 && !g.Moving,
			nodeToWake:          b.nodeToWakeAfterCreation(g),
		}
	} else {
		store.PutJoiningReplica(w.Batch, g.ID, me.ID)
		w.CompletionMessage = &replicaCreatedMsg{group: g.ID, replica: me.ID, joinedExistingGroup: true}
		b.cfg.Replica.Logger.Info("replica assigned to this node", "group", g.ID, "replica", me.ID)
	}

	b.groupsBeingCreated[g.ID] = true
	ctx.Send(b.logWriter, w)
}

// InitialStateWriter returns a function that writes the initial state of a Raft group's state
// machine, or nil if that state is empty. Only two kinds of Raft group have an initial state:
// coordinators, and partitions that start at a nonzero offset. Every replica gets the same state,
// regardless of when it is created.
func InitialStateWriter(meta *metadata.State, g raftcore.GroupID) func(*store.Batch, []byte) {
	t, n, ok := meta.Partition(g)
	switch first := metadata.PartitionInitialOffset(t, n); {
	case ok && t == meta.Coordinators():
		return coordinator.PutInitialState
	case first > 0:
		return func(b *store.Batch, prefix []byte) { partition.PutInitialState(b, prefix, first) }
	}
	return nil
}

// handleReplicaCreated starts a replica whose initial state is durable.
func (b *replicaReconciler) handleReplicaCreated(ctx actor.Context, m *replicaCreatedMsg) {
	delete(b.groupsBeingCreated, m.group)
	h := b.spawnReplica(ctx, m.group, m.replica, m.campaignImmediately)
	h.Joined = m.joinedExistingGroup
	b.replicaThrottler.startTickingReplica(ctx, h)
	b.scheduleRoutingTablePublish(ctx)
	if m.nodeToWake != 0 {
		b.sendWake(m.nodeToWake, m.group)
	}
	if b.meta.Waits(m.group) {
		b.stopReplicaKeepingData(ctx, m.group)
	}

	// The metadata may have requested the replica's deletion while it was being created.
	for _, order := range b.meta.Removals(b.cfg.Replica.Node) {
		if order.Group == m.group {
			b.removeReplica(ctx, order)
		}
	}
}

// sendTargetMembership sends a replica the voters and learners that its Raft group should have, if
// they have changed.
func (b *replicaReconciler) sendTargetMembership(ctx actor.Context, g raftcore.GroupID) {
	h := b.replicasByGroup[g]
	if h == nil {
		return
	}

	t, ok := b.meta.Target(g)
	if !ok {
		t.ID = 0
	}
	if h.lastSentMembershipID == t.ID {
		return
	}

	h.lastSentMembershipID = t.ID
	ctx.Send(h.PID, &actors.SetTargetMembership{
		Target: raftcore.TargetMembership{
			ID:       t.ID,
			Voters:   nodesByReplicaID(t.Voters),
			Learners: nodesByReplicaID(t.Learners),
		},
	})
}

func nodesByReplicaID(members []metadata.Member) map[raftcore.ReplicaID]raftcore.NodeID {
	all := make(map[raftcore.ReplicaID]raftcore.NodeID, len(members))
	for _, m := range members {
		all[m.ID] = m.Node
	}
	return all
}

// removeReplica starts deleting a replica as the metadata requests, unless the deletion is already
// in progress. It writes a tombstone (a stored record of the deletion) even if the replica does not
// exist yet, so that the replica cannot be created later.
func (b *replicaReconciler) removeReplica(ctx actor.Context, removal metadata.Removal) {
	if b.pendingRemovals[removal.Group] != nil || b.groupsBeingCreated[removal.Group] {
		return
	}

	h := b.replicasByGroup[removal.Group]
	here := b.storedReplicaID(removal.Group)

	// If the replica is being replaced, postpone the deletion. handleReplicaCreated retries it once
	// the replacement exists.
	if h != nil && h.replacementReplicaID != 0 {
		return
	}

	// The replica has already been deleted, or replaced by a newer one. Record the deletion as
	// complete, so that it is reported to the Controller.
	if removal.Replica <= b.tombstones.lastDeleted[removal.Group] || removal.Replica < here {
		b.pendingRemovals[removal.Group] = &pendingRemoval{removal, phaseDeleted}
		b.scheduleRoutingTablePublish(ctx)
		return
	}

	switch {
	case h == nil && (here == 0 || here == removal.Replica):
		delete(b.deletedTopicReplicas, removal.Group)
		b.pendingRemovals[removal.Group] = &pendingRemoval{removal, phaseWritingTombstone}
		b.writeTombstone(ctx, removal)
	case here == removal.Replica && removal.Group != raftcore.MetadataGroup:
		b.pendingRemovals[removal.Group] = &pendingRemoval{removal, phaseStopping}
		b.cfg.Replica.Logger.Info("deleting replica", "group", removal.Group, "replica", removal.Replica)
		if h.actorStopped {
			b.handleReplicaStopped(ctx, h)
			return
		}
		ctx.Stop(h.PID)
	default:
		b.cfg.Replica.Logger.Error("replica not deleted: the deletion request in the cluster metadata does not match "+
			"this node's replica of the Raft group", "group", removal.Group, "replica", removal.Replica, "here", here)
	}
}

// handleReplicaStopped runs when a replica's actor has terminated, so all its writes are queued in
// the LogWriter. It continues the operation that stopped the actor: a replacement, a repair, a
// topic deletion or the replica's own deletion.
func (b *replicaReconciler) handleReplicaStopped(ctx actor.Context, h *ReplicaHandle) {
	h.actorStopped = true
	if h.replacementReplicaID != 0 {
		b.createReplacementReplica(ctx, h)
		return
	}

	rm := b.pendingRemovals[h.Group]
	// Record in the store that the replica is corrupt, unless the replica is being deleted anyway.
	if h.corruption != nil && (rm == nil || rm.Replica != h.Replica) {
		b.writeCorruptionMark(ctx, h)
	}

	if rm == nil || rm.phase != phaseStopping {
		if h.stoppedForTopicDeletion && h.corruption == nil {
			b.unregisterAndFlushReplica(ctx, h)
		} else if h.corruptionAwaitingRepair != nil {
			b.requestRepair(ctx, h.corruptionAwaitingRepair)
		}
		return
	}

	b.unregisterReplica(h)
	rm.phase = phaseWritingTombstone
	b.scheduleRoutingTablePublish(ctx)
	b.writeTombstone(ctx, rm.Removal)
}

func (b *replicaReconciler) writeTombstone(ctx actor.Context, removal metadata.Removal) {
	w := &actors.WriteRequest{
		Batch:             new(store.Batch),
		Sync:              true,
		Requester:         ctx.Self(),
		CompletionMessage: &tombstoneSyncedMsg{removal},
	}

	store.PutTombstone(w.Batch, removal.Group, removal.Replica)
	store.DeleteCorruptMark(w.Batch, removal.Group)
	ctx.Send(b.logWriter, w)
}

func (b *replicaReconciler) handleTombstoneSynced(ctx actor.Context, m *tombstoneSyncedMsg) {
	b.tombstones.add(m.Group, m.Replica)
	b.cfg.Counters.ReplicasDeleted.Add(1)
	b.cfg.Replica.Logger.Info("replica deleted", "group", m.Group, "replica", m.Replica)
	if rm := b.pendingRemovals[m.Group]; rm != nil {
		rm.phase = phaseDeleted
	}

	// If the metadata no longer requests this deletion, stop tracking it, and create any replica
	// that has been assigned to this node since.
	if !b.meta.Removes(b.cfg.Replica.Node, m.Removal) {
		delete(b.pendingRemovals, m.Group)
		if t, n, ok := b.meta.Partition(m.Group); ok {
			b.reconcilePartition(ctx, t.GetPartitions()[n])
		}
	}

	b.scheduleRoutingTablePublish(ctx)
}

// unconfirmedDeletions returns the replicas whose deletion is durable but not yet confirmed in the
// metadata, sorted by Raft group ID.
func (b *replicaReconciler) unconfirmedDeletions() (all []metadata.Removal) {
	for _, rm := range b.pendingRemovals { // sorted below, so map order does not matter
		if rm.phase == phaseDeleted {
			all = append(all, rm.Removal)
		}
	}

	slices.SortFunc(all, func(a, b metadata.Removal) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
	})
	return all
}

// spawnReplica starts the actor of the stored replica of g. The replica receives no ticks yet.
func (b *replicaReconciler) spawnReplica(
	ctx actor.Context, g raftcore.GroupID, id raftcore.ReplicaID, campaign bool,
) *ReplicaHandle {
	b.replicaSpawnCount++
	cfg := b.cfg.Replica
	cfg.Group = g
	cfg.Incarnation = b.replicaSpawnCount
	cfg.Campaign = campaign
	cfg.FirstProposal = b.restartsAfterUndelete[g] * proposalIDsPerActorStart
	cfg.Writer = b.logWriter
	cfg.Status = &actors.PublishedStatus{Changes: b.replicaStatusCache.statusChanges, Progressed: &b.cfg.Tables.changed}
	cfg.Ticks = &actors.TickCount{}

	self := ctx.Self()
	root := ctx.ActorSystem().Root
	cfg.Time = majorityClock{b.cfg.monotonicClock, cfg.Node, b.cfg.Tables}.majorityAgreedTime
	cfg.AskSettings = func(question uint64) { root.Send(self, &topicSettingsCheckRequest{g, question}) }
	cfg.TransactionCluster = transactionMessageRouter{&b.cfg, root}
	cfg.Compact = func(job *actors.CompactionJob) { root.Send(self, job) }
	cfg.TopicDeleted = b.isTopicPermanentlyDeleted
	cfg.HasShareSubscription = func(id uint64) bool { return b.cfg.Tables.Load().Meta.HasShareSubscription(id) }
	cfg.TopicMissedTo = b.topicUnreadableUntil
	cfg.OffsetRetentionMillis = func() int64 { return offsetRetentionMillis(b.cfg.Tables.Load()) }
	cfg.Expiry = func() actors.ExpirySettings { return expirySettings(b.cfg.Tables.Load()) }
	if cfg.Topics == nil {
		cfg.Topics = b.subscribableTopics
	}

	cfg.Vouch = b.newReplicaPlacementValidator(g)
	cfg.Gone = b.isPresumedDown
	cfg.Leaving = b.isStopping
	cfg.Silent = b.isUnresponsive
	cfg.IsDiskFilling = b.fillingDisks.has
	cfg.DiskRoom = b.compactionRoom
	cfg.Returned = b.isLastChoiceForLeader
	cfg.BestSuccessors = b.bestSuccessors
	cfg.OpenMachine = func(v store.View, prefix []byte) (actors.Machine, error) {
		return b.cfg.OpenMachine(g, v, prefix)
	}

	props := slices.Concat(b.cfg.Props, b.cfg.PartitionProps)
	if g == raftcore.MetadataGroup {
		props = b.cfg.Props
		// The metadata Raft group uses the local clock instead of the majority's time, because
		// nodes exchange clock readings only after they are registered in the metadata.
		cfg.Time = nil
		cfg.LogRetention = cmp.Or(b.cfg.MetadataLogRetention, metadataLogRetentionDefault)
		cfg.GoesQuiet = false
		cfg.OnApplied = func(m actors.Machine) {
			root.Send(self, &MetadataApplied{m.(MetadataStateReader).State()})
		}
	}

	if topic, index, ok := b.meta.Partition(g); ok {
		policies := cleanupPoliciesOf(topic, int(index))
		cfg.Retention = policies.Retention
		cfg.Compaction = policies.Compaction
		cfg.Tiering = policies.Tiering
	}

	h := &ReplicaHandle{Group: g, Replica: id, Status: cfg.Status, tickCounter: cfg.Ticks}
	h.PID = ctx.SpawnPrefix(actors.ReplicaProps(cfg, props...), fmt.Sprintf("g%d", g))
	b.registerReplica(h)
	b.sendTargetMembership(ctx, g)
	return h
}
