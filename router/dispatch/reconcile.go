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

	creating map[raftcore.GroupID]bool // groups whose initial state is being written
	// tombstoned holds the latest deleted replica of each group. It must never be created again, or
	// it could vote twice in one term.
	tombstoned  map[raftcore.GroupID]raftcore.ReplicaID
	removing    map[raftcore.GroupID]*pendingRemoval
	parked      map[raftcore.GroupID]parkedReplica // stopped replicas of topics that can be undeleted
	unparkCount map[raftcore.GroupID]uint64        // how often each group's parked replica was restarted
	spawned     uint64
}

func (b *reconciler) metadataApplied(ctx actor.Context, s *metadata.State) {
	before := b.meta
	b.meta = s
	self := b.cfg.Replica.Node
	for g, rm := range b.removing { // entries are independent, so order does not matter
		// The metadata has confirmed it.
		if rm.phase == phaseDeleted && !s.Removes(self, rm.Removal) {
			delete(b.removing, g)
		}
	}
	b.publish()
	b.sendRetention(ctx, before)
	b.parkDeletedTopics(ctx, before)
	changedPartitions(before, s, func(p *metav1.Partition) { b.reconcilePartition(ctx, p) })
	b.sendTarget(ctx, raftcore.MetadataGroup)
	for _, order := range s.Removals(self) {
		b.remove(ctx, order)
	}
}

// changedPartitions calls f for each partition of after, including the coordinators, that differs
// from before. States share their unchanged parts, so comparing pointers is enough.
func changedPartitions(before, after *metadata.State, f func(*metav1.Partition)) {
	old := before.Topics()
	for _, t := range after.Topics() {
		for len(old) > 0 && old[0].GetTopicId() < t.GetTopicId() {
			old = old[1:]
		}
		var was *metav1.Topic
		if len(old) > 0 && old[0].GetTopicId() == t.GetTopicId() {
			was = old[0]
		}
		changedIn(was, t, f)
	}
	changedIn(before.Coordinators(), after.Coordinators(), f)
}

func changedIn(before, after *metav1.Topic, f func(*metav1.Partition)) {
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
	b.sendTarget(ctx, g.ID)
	if b.creating[g.ID] || b.removing[g.ID] != nil {
		return
	}
	here := func(m metadata.Member) bool { return m.Node == b.cfg.Replica.Node }
	wanted := slices.Concat(g.Open.Voters, g.Current)
	i := slices.IndexFunc(wanted, here)
	if i < 0 || wanted[i].ID <= b.tombstoned[g.ID] { // not assigned here, or already deleted
		return
	}
	me := wanted[i]
	if h := b.groups[g.ID]; h != nil {
		if h.Replica < me.ID {
			b.replace(ctx, h, me.ID)
		}
		return
	}
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self()}
	if initial := slices.Index(g.Replicas, me); initial >= 0 {
		store.PutBirth(w.Batch, store.Birth{Group: g.ID, Replica: me.ID, Members: g.Members(), Machine: Beginning(b.meta, g.ID)})
		w.Done = &replicaCreated{group: g.ID, replica: me.ID, campaign: initial == 0 && !g.Moving}
	} else {
		store.PutJoin(w.Batch, g.ID, me.ID)
		w.Done = &replicaCreated{group: g.ID, replica: me.ID, joined: true}
		b.cfg.Replica.Logger.Info("replica assigned to this node", "group", g.ID, "replica", me.ID)
	}
	b.creating[g.ID] = true
	ctx.Send(b.writer, w)
}

// Beginning returns a function that writes the initial state of a group's state machine, which the
// metadata fixes permanently. It returns nil, for an empty state, unless the group is a coordinator
// or a partition whose first offset is not 0.
func Beginning(meta *metadata.State, g raftcore.GroupID) func(*store.Batch, []byte) {
	t, n, ok := meta.Partition(g)
	switch first := metadata.FirstOffset(t, n); {
	case ok && t == meta.Coordinators():
		return coordinator.PutBirth
	case first > 0:
		return func(b *store.Batch, prefix []byte) { partition.PutBirth(b, prefix, first) }
	}
	return nil
}

// handleCreated starts a replica whose initial state is durable.
func (b *reconciler) handleCreated(ctx actor.Context, m *replicaCreated) {
	delete(b.creating, m.group)
	h := b.spawn(ctx, m.group, m.replica, m.campaign)
	h.Joined = m.joined
	b.pacer.startTicks(ctx, h)
	b.publishSoon(ctx)
	if b.meta.Waits(m.group) {
		b.park(ctx, m.group)
	}
	// Deletion may have been ordered during the write.
	for _, order := range b.meta.Removals(b.cfg.Replica.Node) {
		if order.Group == m.group {
			b.remove(ctx, order)
		}
	}
}

// sendTarget sends a replica its group's target membership, if that has changed.
func (b *reconciler) sendTarget(ctx actor.Context, g raftcore.GroupID) {
	h := b.groups[g]
	if h == nil {
		return
	}
	t, ok := b.meta.Target(g)
	if !ok {
		t.ID = 0
	}
	if h.target == t.ID {
		return
	}
	h.target = t.ID
	ctx.Send(h.PID, &actors.SetTarget{Target: raftcore.Target{ID: t.ID, Voters: membersMap(t.Voters), Learners: membersMap(t.Learners)}})
}

func membersMap(members []metadata.Member) map[raftcore.ReplicaID]raftcore.NodeID {
	all := make(map[raftcore.ReplicaID]raftcore.NodeID, len(members))
	for _, m := range members {
		all[m.ID] = m.Node
	}
	return all
}

// remove starts an ordered deletion, unless it is already in progress. A replica that was never
// created also gets a tombstone, so that it never will be.
func (b *reconciler) remove(ctx actor.Context, order metadata.Removal) {
	if b.removing[order.Group] != nil || b.creating[order.Group] {
		return
	}
	h, here := b.groups[order.Group], b.storedReplica(order.Group)
	if h != nil && h.replacement != 0 { // handleCreated checks the orders again
		return
	}
	// Already deleted or replaced.
	if order.Replica <= b.tombstoned[order.Group] || order.Replica < here {
		b.removing[order.Group] = &pendingRemoval{order, phaseDeleted}
		b.publishSoon(ctx)
		return
	}
	switch {
	case h == nil && (here == 0 || here == order.Replica):
		delete(b.parked, order.Group)
		b.removing[order.Group] = &pendingRemoval{order, phaseTombstoning}
		b.writeTombstone(ctx, order)
	case here == order.Replica && order.Group != raftcore.MetadataGroup:
		b.removing[order.Group] = &pendingRemoval{order, phaseStopping}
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
	rm := b.removing[h.Group]
	// Mark a corrupt replica unless it is being deleted. The deletion of an earlier replica of the
	// group does not count.
	if h.damage != nil && (rm == nil || rm.Replica != h.Replica) {
		b.writeMark(ctx, h)
	}
	if rm == nil || rm.phase != phaseStopping {
		if h.parking && h.damage == nil {
			b.finishParking(ctx, h)
		} else if h.suspended != nil {
			b.repair(ctx, h.suspended)
		}
		return
	}
	b.unhost(h)
	rm.phase = phaseTombstoning
	b.publishSoon(ctx)
	b.writeTombstone(ctx, rm.Removal)
}

func (b *reconciler) writeTombstone(ctx actor.Context, order metadata.Removal) {
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &tombstoneDurable{order}}
	store.PutTombstone(w.Batch, order.Group, order.Replica)
	store.DropMark(w.Batch, order.Group)
	ctx.Send(b.writer, w)
}

func (b *reconciler) handleTombstoneDurable(ctx actor.Context, m *tombstoneDurable) {
	b.tombstoned[m.Group] = max(b.tombstoned[m.Group], m.Replica)
	b.cfg.Counters.ReplicasDeleted.Add(1)
	b.cfg.Replica.Logger.Info("replica deleted", "group", m.Group, "replica", m.Replica)
	if rm := b.removing[m.Group]; rm != nil {
		rm.phase = phaseDeleted
	}
	if !b.meta.Removes(b.cfg.Replica.Node, m.Removal) { // the order has since been withdrawn
		delete(b.removing, m.Group)
		if t, n, ok := b.meta.Partition(m.Group); ok {
			b.reconcilePartition(ctx, t.GetPartitions()[n])
		}
	}
	b.publishSoon(ctx)
}

// deleted returns the replicas whose deletion is durable but not yet confirmed in the metadata,
// sorted by group.
func (b *reconciler) deleted() (all []metadata.Removal) {
	for _, rm := range b.removing { // sorted below, so map order does not matter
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
	b.spawned++
	cfg := b.cfg.Replica
	cfg.Group, cfg.Incarnation, cfg.Campaign, cfg.FirstProposal = g, b.spawned, campaign, b.unparkCount[g]*proposalsMax
	cfg.Writer, cfg.Board, cfg.Ticks = b.writer, &actors.Board{Changes: b.summary.changes}, &actors.TickCount{}
	self, root := ctx.Self(), ctx.ActorSystem().Root
	cfg.Time = voterClock{b.cfg.clock, cfg.Node, b.cfg.Tables}.time
	cfg.AskSettings = func(question uint64) { root.Send(self, &askSettings{g, question}) }
	if cfg.TopicDeleted, cfg.TopicMissedTo = b.topicDeleted, b.topicMissedTo; cfg.Topics == nil {
		cfg.Topics = b.coordinatorTopics
	}
	cfg.Vouch, cfg.Gone, cfg.Leaving, cfg.Silent, cfg.Returned = b.vouch(g), b.isGone, b.isLeaving, b.isSilent, b.hasReturned
	cfg.OpenMachine = func(v store.View, prefix []byte) (actors.Machine, error) { return b.cfg.OpenMachine(g, v, prefix) }
	props := slices.Concat(b.cfg.Props, b.cfg.PartitionProps)
	if g == raftcore.MetadataGroup {
		props = b.cfg.Props
		// Nodes exchange clock readings only after this group's first entries have registered them.
		cfg.Time = nil
		cfg.Keep, cfg.GoesQuiet = cmp.Or(b.cfg.MetadataKeep, metadataKeepDefault), false
		cfg.OnApplied = func(m actors.Machine) {
			root.Send(self, &MetadataApplied{m.(Describer).State()})
		}
	}
	if topic, _, ok := b.meta.Partition(g); ok {
		cfg.Retention = retentionOf(topic)
	}
	h := &Hosted{Group: g, Replica: id, Board: cfg.Board, ticks: cfg.Ticks}
	h.PID = ctx.SpawnPrefix(actors.ReplicaProps(cfg, props...), fmt.Sprintf("g%d", g))
	b.host(h)
	b.sendTarget(ctx, g)
	return h
}
