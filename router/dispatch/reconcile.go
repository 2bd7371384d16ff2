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

// This file reconciles the local replicas with the cluster metadata. It compares the desired and
// actual state after each applied entry, metadata snapshot and restart, so it does not depend on
// seeing every change.
//
//	assigned here, not stored --> initial state synced --> spawned
//	target membership --> sent to the replica, which reconfigures its group when it leads
//	deletion ordered --> actor stopped --> tombstone synced --> reported until confirmed
//	newer replica assigned here --> actor stopped --> new replica created beside the old data
//
// Invariant: a replica is deleted only on an explicit order, never because the metadata does not
// mention it.

// tombstoneDurable notifies the Router that a replica's tombstone has been fsynced.
type tombstoneDurable struct{ metadata.Removal }

// removalPhase is the progress of a replica's deletion.
type removalPhase uint8

const (
	phaseStopping    removalPhase = iota // the actor is stopping and may still write
	phaseTombstoning                     // the tombstone is being written
	phaseDeleted                         // deleted, but not yet confirmed in the metadata
)

// pendingRemoval is a replica deletion in progress.
type pendingRemoval struct {
	metadata.Removal
	phase removalPhase
}

// reconciler creates and deletes local replicas to match the cluster metadata.
type reconciler struct {
	*routerState
	pacer *pacer

	creatingGroups map[raftcore.GroupID]bool // groups whose initial state is being written
	// lastDeletedReplica holds the latest deleted replica of each group. It must never be created
	// again, or it could vote twice in one term.
	lastDeletedReplica map[raftcore.GroupID]raftcore.ReplicaID
	pendingRemovals    map[raftcore.GroupID]*pendingRemoval
	// Stopped replicas of deleted topics that can be undeleted.
	parked      map[raftcore.GroupID]parkedReplica
	unparkCount map[raftcore.GroupID]uint64 // how often each group's parked replica was restarted
	spawnCount  uint64
}

func (b *reconciler) handleMetadataApplied(ctx actor.Context, s *metadata.State) {
	before := b.meta
	b.meta = s
	self := b.cfg.Replica.Node
	for g, rm := range b.pendingRemovals { // entries are independent, so order does not matter
		// The metadata no longer lists this deletion as pending, so stop tracking it.
		if rm.phase == phaseDeleted && !s.Removes(self, rm.Removal) {
			delete(b.pendingRemovals, g)
		}
	}
	b.publish()
	b.sendRetention(ctx, before)
	b.parkDeletedTopics(ctx, before)
	forEachChangedPartition(before, s, func(p *metav1.Partition) { b.reconcilePartition(ctx, p) })
	b.sendTargetMembership(ctx, raftcore.MetadataGroup)
	for _, order := range s.Removals(self) {
		b.removeReplica(ctx, order)
	}
}

// forEachChangedPartition calls f for each partition of after, including the coordinators, that
// differs from before. States share their unchanged parts, so comparing pointers is enough.
func forEachChangedPartition(before, after *metadata.State, f func(*metav1.Partition)) {
	old := before.Topics()
	for _, t := range after.Topics() {
		for len(old) > 0 && old[0].GetTopicId() < t.GetTopicId() {
			old = old[1:]
		}
		var was *metav1.Topic
		if len(old) > 0 && old[0].GetTopicId() == t.GetTopicId() {
			was = old[0]
		}
		forEachChangedInTopic(was, t, f)
	}
	forEachChangedInTopic(before.Coordinators(), after.Coordinators(), f)
}

func forEachChangedInTopic(before, after *metav1.Topic, f func(*metav1.Partition)) {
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

// reconcilePartition creates the replica that p should have on this node, and sends an existing
// replica its group's target membership. Initial replicas start with the initial membership.
// Replicas added later start empty and are filled by a snapshot.
func (b *reconciler) reconcilePartition(ctx actor.Context, p *metav1.Partition) {
	g := metadata.GroupOf(p)
	if !b.unpark(ctx, g) {
		return
	}
	b.sendTargetMembership(ctx, g.ID)
	if b.creatingGroups[g.ID] || b.pendingRemovals[g.ID] != nil {
		return
	}
	here := func(m metadata.Member) bool { return m.Node == b.cfg.Replica.Node }
	wanted := slices.Concat(g.Open.Voters, g.Current)
	i := slices.IndexFunc(wanted, here)
	if i < 0 || wanted[i].ID <= b.lastDeletedReplica[g.ID] { // not assigned here, or already deleted
		return
	}
	me := wanted[i]
	if h := b.groups[g.ID]; h != nil {
		if h.Replica < me.ID {
			b.replaceReplica(ctx, h, me.ID)
		}
		return
	}
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self()}
	if initial := slices.Index(g.Replicas, me); initial >= 0 {
		store.PutBirth(w.Batch, store.Birth{Group: g.ID, Replica: me.ID, Members: g.Members(), Machine: InitialStateWriter(b.meta, g.ID)})
		w.Done = &replicaCreated{group: g.ID, replica: me.ID, campaign: initial == 0 && !g.Moving}
	} else {
		store.PutJoiningReplica(w.Batch, g.ID, me.ID)
		w.Done = &replicaCreated{group: g.ID, replica: me.ID, joinedExistingGroup: true}
		b.cfg.Replica.Logger.Info("replica assigned to this node", "group", g.ID, "replica", me.ID)
	}
	b.creatingGroups[g.ID] = true
	ctx.Send(b.writer, w)
}

// InitialStateWriter returns a function that writes the initial state of a Raft group's state
// machine. Only coordinators and partitions with a nonzero first offset have such state, and it
// never changes. For other groups the result is nil.
func InitialStateWriter(meta *metadata.State, g raftcore.GroupID) func(*store.Batch, []byte) {
	t, n, ok := meta.Partition(g)
	switch first := metadata.FirstOffset(t, n); {
	case ok && t == meta.Coordinators():
		return coordinator.PutInitialState
	case first > 0:
		return func(b *store.Batch, prefix []byte) { partition.PutInitialState(b, prefix, first) }
	}
	return nil
}

// handleCreated starts a replica whose initial state is durable.
func (b *reconciler) handleCreated(ctx actor.Context, m *replicaCreated) {
	delete(b.creatingGroups, m.group)
	h := b.spawn(ctx, m.group, m.replica, m.campaign)
	h.Joined = m.joinedExistingGroup
	b.pacer.startTicks(ctx, h)
	b.publishSoon(ctx)
	if b.meta.Waits(m.group) {
		b.park(ctx, m.group)
	}
	// The metadata may have requested the replica's deletion while it was being created.
	for _, order := range b.meta.Removals(b.cfg.Replica.Node) {
		if order.Group == m.group {
			b.removeReplica(ctx, order)
		}
	}
}

// sendTargetMembership sends a replica its group's target membership, if that has changed.
func (b *reconciler) sendTargetMembership(ctx actor.Context, g raftcore.GroupID) {
	h := b.groups[g]
	if h == nil {
		return
	}
	t, ok := b.meta.Target(g)
	if !ok {
		t.ID = 0
	}
	if h.sentTargetID == t.ID {
		return
	}
	h.sentTargetID = t.ID
	ctx.Send(h.PID, &actors.SetTargetMembership{Target: raftcore.TargetMembership{ID: t.ID, Voters: membersMap(t.Voters), Learners: membersMap(t.Learners)}})
}

func membersMap(members []metadata.Member) map[raftcore.ReplicaID]raftcore.NodeID {
	all := make(map[raftcore.ReplicaID]raftcore.NodeID, len(members))
	for _, m := range members {
		all[m.ID] = m.Node
	}
	return all
}

// removeReplica starts a replica deletion that the metadata requests, unless it is already in
// progress. A replica that was never created also gets a tombstone, so that it is not created
// later.
func (b *reconciler) removeReplica(ctx actor.Context, order metadata.Removal) {
	if b.pendingRemovals[order.Group] != nil || b.creatingGroups[order.Group] {
		return
	}
	h, here := b.groups[order.Group], b.storedReplica(order.Group)
	if h != nil && h.replacement != 0 { // handleCreated retries the deletion after the replacement
		return
	}
	// The replica has already been deleted or replaced, so only report the deletion as done.
	if order.Replica <= b.lastDeletedReplica[order.Group] || order.Replica < here {
		b.pendingRemovals[order.Group] = &pendingRemoval{order, phaseDeleted}
		b.publishSoon(ctx)
		return
	}
	switch {
	case h == nil && (here == 0 || here == order.Replica):
		delete(b.parked, order.Group)
		b.pendingRemovals[order.Group] = &pendingRemoval{order, phaseTombstoning}
		b.writeTombstone(ctx, order)
	case here == order.Replica && order.Group != raftcore.MetadataGroup:
		b.pendingRemovals[order.Group] = &pendingRemoval{order, phaseStopping}
		b.cfg.Replica.Logger.Info("deleting replica", "group", order.Group, "replica", order.Replica)
		if h.stopped {
			b.handleStopped(ctx, h)
			return
		}
		ctx.Stop(h.PID)
	default:
		b.cfg.Replica.Logger.Error("replica not deleted: the deletion request in the cluster metadata does not match this node's replica of the Raft group", "group", order.Group, "replica", order.Replica, "here", here)
	}
}

// handleStopped handles the termination of a replica's actor, whose writes are now all in the
// LogWriter's queue. If the replica is being deleted, it is removed from the table and its
// tombstone is written.
func (b *reconciler) handleStopped(ctx actor.Context, h *Hosted) {
	h.stopped = true
	if h.replacement != 0 {
		b.startReplacement(ctx, h)
		return
	}
	rm := b.pendingRemovals[h.Group]
	// Durably mark a corrupt replica, unless this same replica is being deleted anyway.
	if h.corruption != nil && (rm == nil || rm.Replica != h.Replica) {
		b.writeCorruptionMark(ctx, h)
	}
	if rm == nil || rm.phase != phaseStopping {
		if h.stoppedForTopicDeletion && h.corruption == nil {
			b.finishParking(ctx, h)
		} else if h.awaitedRepair != nil {
			b.requestRepair(ctx, h.awaitedRepair)
		}
		return
	}
	b.dropReplica(h)
	rm.phase = phaseTombstoning
	b.publishSoon(ctx)
	b.writeTombstone(ctx, rm.Removal)
}

func (b *reconciler) writeTombstone(ctx actor.Context, order metadata.Removal) {
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &tombstoneDurable{order}}
	store.PutTombstone(w.Batch, order.Group, order.Replica)
	store.DeleteCorruptMark(w.Batch, order.Group)
	ctx.Send(b.writer, w)
}

func (b *reconciler) handleTombstoneDurable(ctx actor.Context, m *tombstoneDurable) {
	b.lastDeletedReplica[m.Group] = max(b.lastDeletedReplica[m.Group], m.Replica)
	b.cfg.Counters.ReplicasDeleted.Add(1)
	b.cfg.Replica.Logger.Info("replica deleted", "group", m.Group, "replica", m.Replica)
	if rm := b.pendingRemovals[m.Group]; rm != nil {
		rm.phase = phaseDeleted
	}
	// The metadata no longer requests this deletion.
	if !b.meta.Removes(b.cfg.Replica.Node, m.Removal) {
		delete(b.pendingRemovals, m.Group)
		if t, n, ok := b.meta.Partition(m.Group); ok {
			b.reconcilePartition(ctx, t.GetPartitions()[n])
		}
	}
	b.publishSoon(ctx)
}

// unconfirmedDeletions returns the replicas whose deletion is durable but not yet confirmed in the
// metadata, sorted by group.
func (b *reconciler) unconfirmedDeletions() (all []metadata.Removal) {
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

// spawn starts the actor of the stored replica of g. The replica receives no ticks yet.
func (b *reconciler) spawn(ctx actor.Context, g raftcore.GroupID, id raftcore.ReplicaID, campaign bool) *Hosted {
	b.spawnCount++
	cfg := b.cfg.Replica
	cfg.Group, cfg.Incarnation, cfg.Campaign, cfg.FirstProposal = g, b.spawnCount, campaign, b.unparkCount[g]*proposalsPerRunMax
	cfg.Writer, cfg.Board, cfg.Ticks = b.writer, &actors.Board{Changes: b.summary.changes}, &actors.TickCount{}
	self, root := ctx.Self(), ctx.ActorSystem().Root
	cfg.Time = voterClock{b.cfg.clock, cfg.Node, b.cfg.Tables}.agreedTime
	cfg.AskSettings = func(question uint64) { root.Send(self, &settingsCheckRequest{g, question}) }
	if cfg.TopicDeleted, cfg.TopicMissedTo = b.topicDeleted, b.topicUnreadableUntil; cfg.Topics == nil {
		cfg.Topics = b.coordinatorTopics
	}
	cfg.Vouch, cfg.Gone, cfg.Leaving, cfg.Silent, cfg.Returned = b.newPlacementCheck(g), b.isGone, b.isLeaving, b.isSilent, b.hasReturned
	cfg.OpenMachine = func(v store.View, prefix []byte) (actors.Machine, error) { return b.cfg.OpenMachine(g, v, prefix) }
	props := slices.Concat(b.cfg.Props, b.cfg.PartitionProps)
	if g == raftcore.MetadataGroup {
		props = b.cfg.Props
		// The metadata group uses the local clock, because nodes can exchange clock readings only
		// after this group has registered them.
		cfg.Time = nil
		cfg.Keep, cfg.GoesQuiet = cmp.Or(b.cfg.MetadataKeep, metadataKeepDefault), false
		cfg.OnApplied = func(m actors.Machine) {
			root.Send(self, &MetadataApplied{m.(MetadataStateReader).State()})
		}
	}
	if topic, _, ok := b.meta.Partition(g); ok {
		cfg.Retention = retentionOf(topic)
	}
	h := &Hosted{Group: g, Replica: id, Board: cfg.Board, ticks: cfg.Ticks}
	h.PID = ctx.SpawnPrefix(actors.ReplicaProps(cfg, props...), fmt.Sprintf("g%d", g))
	b.addReplica(h)
	b.sendTargetMembership(ctx, g)
	return h
}
