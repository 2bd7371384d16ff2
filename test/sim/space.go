package main

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// diskSpace fills disks, and checks that leaders refuse appends while a majority of disks is full.
type diskSpace struct{ w *world }

// errFull is the service's refusal: nothing was proposed.
var errFull = errors.New("the disk is nearly full")

// fillManyMille is how often most disks fill up at once, as they do where all nodes have the same load.
const fillManyMille = 500

// fill leaves a disk with little room for a while, or those of all others: too little for clients, or also for peers.
func (ds *diskSpace) fill(n *node) {
	w := ds.w
	level, heal := actors.SpaceLow, w.between(100*time.Millisecond, 5*time.Second)
	if w.chance(400) {
		level = actors.SpaceShort
	}
	if !w.chance(fillManyMille) {
		ds.fillOne(n, level, heal)
		return
	}
	heal += tellingMax          // long enough for the one that is left to hear of all the others
	for _, m := range w.nodes { // all but this one, which may lead
		if m != n {
			ds.fillOne(m, level, heal)
		}
	}
}

func (ds *diskSpace) fillOne(n *node, level actors.SpaceLevel, heal time.Duration) {
	w := ds.w
	if n.space.Level() == actors.SpaceEnough {
		n.full = w.loop.now
	}
	n.space.Set(level)
	w.fire(fullDisk, "node %d's disk has little room, %v, for %v", n.id, level, heal)
	era := w.network.era
	w.loop.after(heal, func() {
		if era == w.network.era {
			n.empty()
		}
	})
}

// empty makes room.
func (n *node) empty() { n.space.Set(actors.SpaceEnough) }

// refuses does what a node's services do before they propose: whoever leads refuses appends that its own disk, or
// those of a majority, have no room for. Forwarding is the client's matter here, so that others answer for themselves.
func (ds *diskSpace) refuses(n *node, g raftcore.GroupID) bool {
	s := n.status(g)
	if s == nil || s.Role != raftcore.Leader {
		return false
	}
	if h, _ := n.core.Table().Hosted(g); n.core.RoomFor(h) != nil {
		ds.w.fire(refusedFull, "")
		return true
	}
	ds.watchRoom(n, s)
	return false
}

// tellingMax is how long it takes at most until all who are connected have heard of a full disk: it is told with
// each tick, and the network never loses so many frames in a row.
const tellingMax = 2 * electionTimeout

// attentive says that a node has been running for long enough to hear and tell.
func (n *node) attentive() bool { return n.up && !n.paused && n.w.loop.now-n.quiet >= tellingMax }

// knows says that a node has heard of another one: who has only joined can tell nobody anything.
func (n *node) knows(m *node) bool {
	_, ok := n.core.Table().Meta.Node(raftcore.NodeID(m.id))
	return ok
}

// watchRoom: an append is let in only as long as its leader has not had the time to hear that the disks of a
// majority are nearly full.
func (ds *diskSpace) watchRoom(n *node, s *actors.Status) {
	w := ds.w
	if w.network.cutNow() || w.loop.now-w.network.connected < tellingMax || !n.attentive() {
		return
	}
	full := 0
	for _, id := range s.Voters {
		if m := w.node(id); m != nil && m.attentive() && m.knows(n) && m.space.Level() != actors.SpaceEnough && w.loop.now-m.full >= tellingMax {
			full++
		}
	}
	if full > len(s.Voters)/2 {
		w.violate("an append is let in though a majority of disks is full", "node %d, group %d: %d of %d voters", n.id, s.Group, full, len(s.Voters))
	}
}
