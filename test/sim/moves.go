package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// replicaKey names a replica for ever.
type replicaKey struct {
	group   raftcore.GroupID
	replica raftcore.ReplicaID
}

// membershipChecker tracks each group's members, and checks how replicas are created, promoted and
// deleted.
type membershipChecker struct {
	w       *world
	lives   map[replicaKey]uint64 // the node of each replica
	buried  map[replicaKey]bool   // reported deleted
	filled  map[replicaKey]bool
	members map[raftcore.GroupID]*actors.Status // of the one furthest on
	settled map[raftcore.GroupID]*actors.Status // before the joint membership in force
}

func newMembershipChecker(w *world) membershipChecker {
	return membershipChecker{
		w: w, lives: map[replicaKey]uint64{}, buried: map[replicaKey]bool{}, filled: map[replicaKey]bool{},
		members: map[raftcore.GroupID]*actors.Status{}, settled: map[raftcore.GroupID]*actors.Status{},
	}
}

// note remembers the membership of a group as the one furthest on has it, and the last that was not joint.
func (mc *membershipChecker) note(s *actors.Status) {
	if known := mc.members[s.Group]; known == nil || known.Applied <= s.Applied {
		mc.members[s.Group] = s
		if !s.Joint {
			mc.settled[s.Group] = s
		}
	}
}

// watchReplica: a replica id belongs to one node, and never comes back once its node has reported it deleted.
func (mc *membershipChecker) watchReplica(n *node, s *actors.Status) {
	key := replicaKey{s.Group, s.Replica}
	if at, ok := mc.lives[key]; ok && at != n.id {
		mc.w.violate("a replica id is used twice", "group %d, replica %d: nodes %d and %d", s.Group, s.Replica, at, n.id)
	}
	mc.lives[key] = n.id
	if mc.buried[key] {
		mc.w.violate("a deleted replica is back", "node %d, group %d, replica %d", n.id, s.Group, s.Replica)
	}
	if s.Role == raftcore.Leader && s.Joint {
		mc.watchPromoted(s)
	}
}

// watchPromoted: who is made a voter has been filled, but for one that was a voter, has lost everything since, and is to be one again
// because a move was taken back. The leader knows where it is.
func (mc *membershipChecker) watchPromoted(s *actors.Status) {
	w := mc.w
	for _, p := range s.Progress {
		key := replicaKey{s.Group, p.Replica}
		if mc.filled[key] || w.rotting.hit[key] || !slices.Contains(s.VoterIDs, p.Replica) || slices.Contains(s.OutgoingIDs, p.Replica) {
			continue
		}
		m := w.node(p.Node)
		if m == nil {
			continue
		}
		v := m.mem.Synced()
		at, err := store.Inspect(v, s.Group)
		if l := w.records.logs[s.Group]; l != nil && l.deleting {
			return // on that node it may have been deleted already
		}
		if err != nil || at.Last == 0 {
			w.violate("a replica is made a voter before it is filled", "group %d, replica %d on node %d: its disk has entries to %d (%v)", s.Group, p.Replica, p.Node, at.Last, err)
		}
		mc.filled[key] = true
	}
}

// watchDeleted: of what a node reports deleted there is the tombstone on its disk, or a later replica.
func (mc *membershipChecker) watchDeleted(n *node, deleted []metadata.Removal) {
	for _, d := range deleted {
		key := replicaKey{d.Group, d.Replica}
		if mc.buried[key] {
			continue
		}
		mc.buried[key] = true
		mc.w.fire(deletedReplica, "node %d has deleted replica %d of group %d", n.id, d.Replica, d.Group)
		if groups, err := store.Groups(n.mem.Synced()); err != nil || !slices.ContainsFunc(groups, func(g store.StoredGroup) bool {
			return g.Group == d.Group && (g.Replica > d.Replica || g.Replica == d.Replica && g.Tombstone)
		}) {
			mc.w.violate("reported deleted before it is", "node %d, group %d, replica %d (%v)", n.id, d.Group, d.Replica, err)
		}
	}
}

// watchLeaving: no replica is ordered deleted while it has a vote in a joint membership, unless damage has ended it anyway.
func (mc *membershipChecker) watchLeaving(meta *metadata.State, g raftcore.GroupID) {
	s := mc.members[g]
	if s == nil {
		return
	}
	for _, id := range s.OutgoingIDs {
		key := replicaKey{g, id}
		if !mc.w.rotting.hit[key] && meta.Removes(raftcore.NodeID(mc.lives[key]), metadata.Removal{Group: g, Replica: id}) {
			mc.w.violate("a voter is ordered deleted", "group %d, replica %d: the voters are %v, and still %v", g, id, s.VoterIDs, s.OutgoingIDs)
		}
	}
}

// canSpare says that every group keeps a majority without a node, in each membership that anybody knows of and in
// the one that it is on the way to. A drain may have left a group with two voters; the only one may be down.
func (mc *membershipChecker) canSpare(n *node) bool {
	spares := func(voters []raftcore.NodeID) bool {
		return !slices.Contains(voters, raftcore.NodeID(n.id)) || len(voters)-1 >= len(voters)/2+1
	}
	for _, g := range mc.w.groups() {
		if mc.w.rotting.rotten(g) { // one is missing already
			return false
		}
		if s := mc.members[g]; s != nil && !spares(s.Voters) {
			return false
		}
		for _, m := range mc.w.nodes {
			meta := m.core.Table().Meta
			topic, _, _ := meta.Partition(g)
			if _, open := meta.Target(g); open && topic.GetReplicas() > 0 && topic.GetReplicas() < 3 {
				return false // on the way from few to more there may be two that both are needed, whoever knows of it
			}
			s := m.status(g)
			if s == nil {
				continue
			}
			target, _ := meta.Target(g)
			if !spares(s.Voters) || !spares(mc.nodesOf(g, s.OutgoingIDs)) || !spares(target.Nodes()) {
				return false
			}
		}
	}
	return true
}

func (mc *membershipChecker) nodesOf(g raftcore.GroupID, replicas []raftcore.ReplicaID) (nodes []raftcore.NodeID) {
	for _, r := range replicas {
		nodes = append(nodes, raftcore.NodeID(mc.lives[replicaKey{g, r}]))
	}
	return nodes
}

// copies is how somebody changes their mind in a world: topics get another number of replicas, and moves that are under way are
// taken back, wherever they are.
type copies struct {
	w   *world
	rnd *rand.Rand // nil = not in this world
}

// drawCopies draws from a sequence of its own, as drawParting does.
func drawCopies(w *world, seed uint64) copies {
	if rnd := rand.New(rand.NewPCG(seed, 11)); rnd.IntN(3) == 0 {
		return copies{w: w, rnd: rnd}
	}
	return copies{w: w}
}

// changeMinds does one of both, now and then while faults are on.
func (c *copies) changeMinds() {
	w := c.w
	rnd := c.rnd
	if rnd == nil || !w.faults.faulty {
		return
	}
	if l := w.leaderOf(raftcore.MetadataGroup); l != nil {
		if rnd.IntN(2) == 0 {
			c.resize(l, w.topics.requests[rnd.IntN(len(w.topics.requests))])
		} else {
			c.takeBack(l.core.Table().Meta)
		}
	}
	w.loop.after(time.Duration(rnd.Int64N(int64(2*electionTimeout))), c.changeMinds)
}

// resize asks for another number of replicas, as AlterTopic does: only where the cluster may use that. There are always three at
// least, so that every group keeps a majority in the calm, and nodes for them, also when one is drained.
func (c *copies) resize(l *node, r *topicRequest) {
	w := c.w
	most := len(w.nodes)
	if w.keeping.drains {
		most--
	}
	if r.topic == 0 || r.deleting || r.away || r.create.GetReplicas() < 3 || most < 3 || !l.core.Version().Has(raftcore.FeatureAlterReplicationFactor) {
		return
	}
	replicas := uint32(3 + c.rnd.IntN(min(most, metadata.ReplicasMax)-2))
	for _, l := range r.ledgers {
		l.copies = min(l.copies, int(replicas))
	}
	w.command(nil, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{TopicId: r.topic, Replicas: proto.Uint32(replicas)}}},
		func(res actors.ProposeResult) {
			if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
				w.fire(resized, "topic %d is to have %d replicas", r.topic, replicas)
			}
		})
}

// takeBack sends a group back to where it was, as MovePartition does with cancel.
func (c *copies) takeBack(meta *metadata.State) {
	var moving []metadata.Group
	meta.Groups(func(g metadata.Group) bool {
		if g.Moving {
			moving = append(moving, g)
		}
		return true
	})
	if len(moving) == 0 {
		return
	}
	g := moving[c.rnd.IntN(len(moving))]
	t := &metav1.SetTarget{GroupId: uint64(g.ID), Supersede: true, Ordered: true}
	for _, m := range g.Current {
		t.Voters = append(t.Voters, uint64(m.Node))
	}
	c.w.command(nil, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}}, func(res actors.ProposeResult) {
		if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
			c.w.fire(takenBack, "group %d is to go back to nodes %v", g.ID, t.GetVoters())
		}
	})
}

// move wants a partition on other nodes; in a world in which there are others. As many as before, so that the
// calm, which does without one node, leaves every group a majority.
func (c *copies) move() {
	w := c.w
	groups := w.groups()[1:]
	if len(groups) == 0 || w.shape.replicas >= len(w.nodes) {
		return
	}
	g := groups[w.rnd.IntN(len(groups))]
	t := &metav1.SetTarget{GroupId: uint64(g), Supersede: w.chance(300), Ordered: true}
	for _, i := range w.rnd.Perm(len(w.nodes))[:w.shape.replicas] {
		t.Voters = append(t.Voters, uint64(i+1))
	}
	w.command(nil, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}}, func(res actors.ProposeResult) {
		if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
			if l := w.records.logs[g]; l != nil {
				l.copies = min(l.copies, len(t.GetVoters()))
			}
			w.fire(moved, "group %d is to go to nodes %v", g, t.GetVoters())
		}
	})
}
