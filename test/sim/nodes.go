package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// keeping is how a world's nodes come and go while there are faults, and what the Controller does about dead ones.
type keeping struct {
	w            *world
	joiners      int
	drains       bool
	cancels      bool
	replaceAfter int // ticks; 0 = never
	minute       int // ticks

	joined  map[string]uint64 // node ids by store
	drain   uint64            // the node that is to be drained; 0 = none
	metas   map[uint64]*metadata.State
	wanted  bool // that it is drained; false again when that was taken back
	drained bool // the command was answered
}

// drawKeeping is a world of its own, so that other draws stay what they were.
func drawKeeping(w *world) keeping {
	k := keeping{w: w, joined: map[string]uint64{}, metas: map[uint64]*metadata.State{}, minute: 20 + w.rnd.IntN(100)}
	if w.shape.nodes < 5 {
		k.joiners = w.rnd.IntN(3)
	}
	if w.chance(400) {
		k.replaceAfter = 20 + w.rnd.IntN(80)
	}
	k.drains, k.cancels = w.chance(500), w.chance(300)
	return k
}

func (k *keeping) controller() actors.ControllerConfig {
	// Coordinators: worlds with consumers make one of their own.
	return actors.ControllerConfig{ReplaceAfterTicks: k.replaceAfter, MinuteTicks: k.minute, Coordinators: -1}
}

// changeNodes lets nodes join and one be drained, some time in the faults.
func (k *keeping) changeNodes() {
	w := k.w
	if k.joiners > 0 {
		w.loop.after(w.between(0, w.shape.duration/2), k.join)
	}
	if k.drains {
		w.loop.after(w.between(0, w.shape.duration), k.drainOne)
	}
}

// join asks until a new node is a member, as the node itself does: again with the same store.
func (k *keeping) join() {
	w := k.w
	id := uint64(len(w.nodes) + 1)
	storeID := storeID(id)
	var ask func()
	ask = func() {
		if len(w.nodes) >= int(id) && !w.chance(200) { // sometimes once more: the answer may have been lost
			return
		}
		w.command(nil, &metav1.Command{Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: &metav1.Node{
			StoreId: storeID, Rack: fmt.Sprintf("rack-%d", id%3), ClientAddr: fmt.Sprintf("node-%d:1", id), PeerAddr: fmt.Sprintf("node-%d:2", id), Rules: uint32(raftcore.VersionKnown),
		}}}}, func(res actors.ProposeResult) {
			if n, ok := res.Outcome.Value.(*metav1.Node); ok && res.Err == nil {
				k.admitted(storeID, n.GetNodeId())
			}
		})
		w.loop.after(w.between(200*time.Millisecond, electionTimeout), ask)
	}
	ask()
}

// admitted is the answer to a node that joins: each time the same id, and one that nobody had.
func (k *keeping) admitted(storeID string, id uint64) {
	w := k.w
	known, again := k.joined[storeID]
	switch {
	case again && known != id:
		w.violate("a node joins twice", "%s: nodes %d and %d", storeID, known, id)
	case again:
	case int(id) != len(w.nodes)+1:
		w.violate("a node id is given out twice", "%s gets %d, there are %d nodes", storeID, id, len(w.nodes))
	default:
		k.joined[storeID] = id
		w.shape.drift, w.shape.skew = append(w.shape.drift, 1), append(w.shape.skew, 0)
		n := joinedNode(w, id)
		w.nodes = append(w.nodes, n)
		w.fire(joined, "node %d joins", id)
		n.start()
		if k.joiners--; k.joiners > 0 {
			w.loop.after(w.between(0, w.shape.duration/4), k.join)
		}
	}
}

// joinedNode has what a node writes down when it has been admitted.
func joinedNode(w *world, id uint64) *node {
	n := emptyNode(w, id, 1, 0)
	b := new(store.Batch)
	store.PutNode(b, store.Node{Cluster: "sim", StoreID: storeID(id), NodeID: raftcore.NodeID(id), State: raftv1.StoreState_STORE_STATE_FORMED})
	store.PutJoin(b, raftcore.MetadataGroup, raftcore.ReplicaID(id))
	if err := n.mem.Commit(b, true); err != nil {
		panic(fmt.Sprintf("mrsim: node %d: %v", id, err))
	}
	return n
}

// drainOne drains a node, where that leaves as many as a partition has replicas, and in some worlds ends that.
func (k *keeping) drainOne() {
	w := k.w
	if len(w.nodes) <= max(3, w.shape.replicas) {
		return
	}
	k.drain = uint64(1 + w.rnd.IntN(len(w.nodes)))
	k.setDraining(true)
	if k.cancels {
		w.loop.after(w.between(electionTimeout, 4*electionTimeout), func() { k.setDraining(false) })
	}
}

// setDraining asks until it is answered.
func (k *keeping) setDraining(on bool) {
	w := k.w
	c := &metav1.SetNodeState{NodeId: k.drain}
	if on {
		c.State = metav1.NodeState_NODE_STATE_DRAINING
	}
	answered := false
	k.wanted = on
	var ask func()
	ask = func() {
		if answered || on != k.wanted {
			return
		}
		w.command(nil, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: c}}, func(res actors.ProposeResult) {
			if res.Err == nil && !answered {
				answered = true
				k.drained = on
				w.fire(drained, "node %d is to be drained: %v", c.GetNodeId(), on)
			}
		})
		w.loop.after(w.between(200*time.Millisecond, electionTimeout), ask)
	}
	ask()
}

// watchKeeping holds the metadata that a node shows against those that it showed before: nothing new is placed on a
// node that was being drained already, and no replica is both placed and ordered deleted.
func (k *keeping) watchKeeping(n *node) {
	w := k.w
	meta, before := n.core.Table().Meta, k.metas[n.id]
	if meta == before {
		return
	}
	k.metas[n.id] = meta
	meta.Groups(func(g metadata.Group) bool {
		w.membership.watchLeaving(meta, g.ID)
		for _, m := range g.Placed() {
			if slices.Contains(meta.Removals(m.Node), metadata.Removal{Group: g.ID, Replica: m.ID}) {
				w.violate("a replica is placed and ordered deleted", "node %d: group %d, replica %d", n.id, g.ID, m.ID)
			}
			if before != nil && k.newlyOnDraining(before, meta, g, m) {
				w.violate("a draining node gets a replica", "node %d: group %d, replica %d on node %d", n.id, g.ID, m.ID, m.Node)
			}
		}
		return w.broken == nil
	})
}

// newlyOnDraining: the states are one command apart only where a node applies one entry at a time; so the node must
// have been draining in both, and the group's next target is the one after the last.
func (k *keeping) newlyOnDraining(before, meta *metadata.State, g metadata.Group, m metadata.Member) bool {
	was, ok := before.Group(g.ID)
	if !ok || !g.Moving || slices.Contains(was.Placed(), m) || !slices.Contains(g.Open.Voters, m) {
		return false
	}
	for _, s := range []*metadata.State{before, meta} {
		if n, ok := s.Node(m.Node); !ok || n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			return false
		}
	}
	return !k.cancels // else it may have been in use in between
}

// emptied waits, when all has healed, until the drained node has nothing left: whoever leads goes on where another
// Controller was interrupted.
func (k *keeping) emptied() {
	w := k.w
	if w.broken != nil || !k.drained || k.cancels {
		return
	}
	if !w.loop.await(healingMax, func() bool { return k.leftOn(k.drain) == "" && w.liveness.idle() && w.liveness.unlike() == "" }) && w.broken == nil {
		w.violate("liveness", "node %d is not drained %v after everybody has healed: %s", k.drain, healingMax, k.leftOn(k.drain)+w.liveness.pending()+w.liveness.unlike())
	}
}

func (k *keeping) leftOn(id uint64) (left string) {
	l := k.w.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return "no leader of the metadata group"
	}
	meta := l.core.Table().Meta
	if t, ok := meta.Target(raftcore.MetadataGroup); ok && slices.Contains(t.Nodes(), raftcore.NodeID(id)) {
		return "it votes in the metadata group"
	}
	meta.Groups(func(g metadata.Group) bool {
		if slices.ContainsFunc(g.Placed(), func(m metadata.Member) bool { return uint64(m.Node) == id }) {
			left = fmt.Sprintf("group %d, moving: %v", g.ID, g.Moving)
		}
		return left == ""
	})
	return left
}

// mourn waits until others have the replicas of a node that stays away, in worlds that replace them and have the nodes for
// it: a copy that is not made again is a copy lost.
func (k *keeping) mourn() {
	w := k.w
	if w.broken != nil || k.replaceAfter == 0 || !k.bereft() {
		return
	}
	if !w.loop.await(healingMax, func() bool { return k.orphan() == "" }) {
		if !k.bereft() { // another one is drained meanwhile, or a read had failed, and this one was started again
			return
		}
		w.violate("liveness", "the replicas of node %d are not replaced %v after a quorum has healed: %s", w.away.id, healingMax, k.orphan())
		return
	}
	w.fire(replaced, "nothing is placed on node %d any more, which stays away", w.away.id)
}

// bereft says that a node stays away, and that the others could have its replicas.
func (k *keeping) bereft() bool {
	w := k.w
	return w.away != nil && (!w.away.up || w.away.paused || w.network.alone(w.away)) && k.replaceable()
}

// replaceable says that each group could do without the node that is away: as many others take replicas as it has.
func (k *keeping) replaceable() bool {
	l := k.w.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return false
	}
	meta, most, able := l.core.Table().Meta, 0, 0
	meta.Groups(func(g metadata.Group) bool {
		most = max(most, len(g.Placed()))
		return true
	})
	for _, n := range meta.Nodes() {
		if m := k.w.node(raftcore.NodeID(n.GetNodeId())); m != nil && m != k.w.away && m.up && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			able++
		}
	}
	return able >= most
}

// orphan says which group has a replica on the node that is away still.
func (k *keeping) orphan() (left string) {
	l := k.w.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return "no leader of the metadata group"
	}
	l.core.Table().Meta.Groups(func(g metadata.Group) bool {
		if slices.ContainsFunc(g.Placed(), func(m metadata.Member) bool { return uint64(m.Node) == k.w.away.id }) {
			left = fmt.Sprintf("group %d, moving: %v", g.ID, g.Moving)
		}
		return left == ""
	})
	return left
}
