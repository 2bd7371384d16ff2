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

// This file makes the replicas here those that metadata want here. It compares states: after each applied entry, after a
// snapshot of the metadata and after a restart it looks at what there is and goes on from there.
//
//	placed here, nothing stored  --> birth, synced          --> spawned
//	a target                     --> told to the replica, which steers its group when it leads
//	ordered deleted              --> stopped, has ended     --> tombstone, synced --> reported until confirmed
//	a later replica placed here  --> stopped, has ended     --> birth of the later one, beside the old data
//
// Rule: a replica is deleted because a record orders it, and never because something is not mentioned.

// buried says that the tombstone of a replica is durable.
type buried struct{ metadata.Removal }

// phase is how far the deletion of a replica has come.
type phase uint8

const (
	beingStopped phase = iota // its actor has been told to stop, and may still write
	beingBuried               // the tombstone is on its way to the disk
	deletedHere               // nothing is left of it; metadata do not know yet
)

// removing is a deletion on its way.
type removing struct {
	metadata.Removal
	phase phase
}

// births makes replicas, and deletes them.
type births struct {
	*roster
	pace *pace

	birth map[raftcore.GroupID]bool // the first batch is on its way to the disk
	// buried are the replicas that were deleted here, of each group the latest. Born again, it would vote twice.
	buried   map[raftcore.GroupID]raftcore.ReplicaID
	removing map[raftcore.GroupID]*removing
	resting  map[raftcore.GroupID]resting // replicas of deleted topics that can be taken back
	roused   map[raftcore.GroupID]uint64  // how often they have been started again
	spawned  uint64
}

func (b *births) metadataApplied(ctx actor.Context, s *metadata.State) {
	before := b.meta
	b.meta = s
	self := b.cfg.Replica.Node
	for g, rm := range b.removing { // each by itself: the order does not matter
		if rm.phase == deletedHere && !s.Removes(self, rm.Removal) { // confirmed
			delete(b.removing, g)
		}
	}
	b.publish()
	b.retain(ctx, before)
	b.restDeleted(ctx, before)
	changedPartitions(before, s, func(p *metav1.Partition) { b.place(ctx, p) })
	b.aim(ctx, raftcore.MetadataGroup)
	for _, order := range s.Removals(self) {
		b.remove(ctx, order)
	}
}

// changedPartitions calls f for the partitions of after, and its coordinators, that are not the same in before. States share what
// has not changed, so that this compares pointers.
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

// place gives birth to the replica that a partition should have here, and tells the one that it has where its
// group is to go. Initial replicas are born with the initial membership, later ones empty: a snapshot fills them.
func (b *births) place(ctx actor.Context, p *metav1.Partition) {
	g := metadata.GroupOf(p)
	if !b.rouse(ctx, g) {
		return
	}
	b.aim(ctx, g.ID)
	if b.birth[g.ID] || b.removing[g.ID] != nil {
		return
	}
	here := func(m metadata.Member) bool { return m.Node == b.cfg.Replica.Node }
	wanted := slices.Concat(g.Open.Voters, g.Current)
	i := slices.IndexFunc(wanted, here)
	if i < 0 || wanted[i].ID <= b.buried[g.ID] { // its id was used up here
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
		w.Done = &born{group: g.ID, replica: me.ID, campaign: initial == 0 && !g.Moving}
	} else {
		store.PutJoin(w.Batch, g.ID, me.ID)
		w.Done = &born{group: g.ID, replica: me.ID, joined: true}
		b.cfg.Replica.Logger.Info("replica assigned to this node", "group", g.ID, "replica", me.ID)
	}
	b.birth[g.ID] = true
	ctx.Send(b.writer, w)
}

// Beginning is what the state machine of a group begins with, which metadata say for good: nothing, unless it is a coordinator, or a
// partition that does not begin at offset 0.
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

// wasBorn starts a replica whose first records are durable.
func (b *births) wasBorn(ctx actor.Context, m *born) {
	delete(b.birth, m.group)
	h := b.spawn(ctx, m.group, m.replica, m.campaign)
	h.Joined = m.joined
	b.pace.track(ctx, h)
	b.publishSoon(ctx)
	if b.meta.Waits(m.group) {
		b.rest(ctx, m.group)
	}
	for _, order := range b.meta.Removals(b.cfg.Replica.Node) { // ordered meanwhile
		if order.Group == m.group {
			b.remove(ctx, order)
		}
	}
}

// aim tells a replica the target of its group, unless it knows it.
func (b *births) aim(ctx actor.Context, g raftcore.GroupID) {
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

// remove begins to delete a replica that is ordered deleted, or does nothing when that is under way. A replica
// that was never born is buried all the same, so that it never will be.
func (b *births) remove(ctx actor.Context, order metadata.Removal) {
	if b.removing[order.Group] != nil || b.birth[order.Group] {
		return
	}
	h, here := b.groups[order.Group], b.here(order.Group)
	if h != nil && h.replacement != 0 { // wasBorn checks the orders again
		return
	}
	if order.Replica <= b.buried[order.Group] || order.Replica < here { // it was deleted before that one was born
		b.removing[order.Group] = &removing{order, deletedHere}
		b.publishSoon(ctx)
		return
	}
	switch {
	case h == nil && (here == 0 || here == order.Replica):
		delete(b.resting, order.Group)
		b.removing[order.Group] = &removing{order, beingBuried}
		b.bury(ctx, order)
	case here == order.Replica && order.Group != raftcore.MetadataGroup:
		b.removing[order.Group] = &removing{order, beingStopped}
		b.cfg.Replica.Logger.Info("deleting replica", "group", order.Group, "replica", order.Replica)
		if h.ended {
			b.ended(ctx, h)
			return
		}
		ctx.Stop(h.PID)
	default:
		b.cfg.Replica.Logger.Error("replica not deleted: the deletion request in the cluster metadata does not match this node's replica of the Raft group", "group", order.Group, "replica", order.Replica, "here", here)
	}
}

// ended notes that a replica's actor is no more: what it wrote is in the LogWriter's queue. One that is to be
// deleted leaves the table and is buried.
func (b *births) ended(ctx actor.Context, h *Hosted) {
	h.ended = true
	if h.replacement != 0 {
		b.startReplacement(ctx, h)
		return
	}
	rm := b.removing[h.Group]
	if h.damage != nil && (rm == nil || rm.Replica != h.Replica) { // else it is deleted, and that of an earlier one here is no reason
		b.mark(ctx, h)
	}
	if rm == nil || rm.phase != beingStopped {
		if h.rests && h.damage == nil {
			b.layDown(ctx, h)
		} else if h.suspended != nil {
			b.repair(ctx, h.suspended)
		}
		return
	}
	b.unhost(h)
	rm.phase = beingBuried
	b.publishSoon(ctx)
	b.bury(ctx, rm.Removal)
}

func (b *births) bury(ctx actor.Context, order metadata.Removal) {
	w := &actors.Write{Batch: new(store.Batch), Sync: true, To: ctx.Self(), Done: &buried{order}}
	store.PutTombstone(w.Batch, order.Group, order.Replica)
	store.DropMark(w.Batch, order.Group)
	ctx.Send(b.writer, w)
}

func (b *births) wasBuried(ctx actor.Context, m *buried) {
	b.buried[m.Group] = max(b.buried[m.Group], m.Replica)
	b.cfg.Counters.ReplicasDeleted.Add(1)
	b.cfg.Replica.Logger.Info("replica deleted", "group", m.Group, "replica", m.Replica)
	if rm := b.removing[m.Group]; rm != nil {
		rm.phase = deletedHere
	}
	if !b.meta.Removes(b.cfg.Replica.Node, m.Removal) { // the order was withdrawn meanwhile
		delete(b.removing, m.Group)
		if t, n, ok := b.meta.Partition(m.Group); ok {
			b.place(ctx, t.GetPartitions()[n])
		}
	}
	b.publishSoon(ctx)
}

// deleted returns the replicas whose deletion is durable and that metadata still order deleted, by group.
func (b *births) deleted() (all []metadata.Removal) {
	for _, rm := range b.removing { // sorted below: the order of the map must not show
		if rm.phase == deletedHere {
			all = append(all, rm.Removal)
		}
	}
	slices.SortFunc(all, func(a, b metadata.Removal) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
	})
	return all
}

// spawn starts the replica that is stored for g. It takes no ticks yet.
func (b *births) spawn(ctx actor.Context, g raftcore.GroupID, id raftcore.ReplicaID, campaign bool) *Hosted {
	b.spawned++
	cfg := b.cfg.Replica
	cfg.Group, cfg.Incarnation, cfg.Campaign, cfg.FirstProposal = g, b.spawned, campaign, b.roused[g]*proposalsMax
	cfg.Writer, cfg.Board, cfg.Ticks = b.writer, &actors.Board{Changes: b.census.changes}, &actors.TickCount{}
	self, root := ctx.Self(), ctx.ActorSystem().Root
	cfg.Time = voterClock{b.cfg.clock, cfg.Node, b.cfg.Tables}.time
	cfg.AskSettings = func(question uint64) { root.Send(self, &askSettings{g, question}) }
	if cfg.TopicDeleted, cfg.TopicMissedTo = b.topicDeleted, b.topicMissedTo; cfg.Topics == nil {
		cfg.Topics = b.readable
	}
	cfg.Vouch, cfg.Gone, cfg.Leaving, cfg.Silent, cfg.Returned = b.vouch(g), b.gone, b.isLeaving, b.isSilent, b.hasReturned
	cfg.OpenMachine = func(v store.View, prefix []byte) (actors.Machine, error) { return b.cfg.OpenMachine(g, v, prefix) }
	props := slices.Concat(b.cfg.Props, b.cfg.PartitionProps)
	if g == raftcore.MetadataGroup {
		props = b.cfg.Props
		cfg.Time = nil // its first entries register the nodes, without which none tells another the time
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
	b.aim(ctx, g)
	return h
}
