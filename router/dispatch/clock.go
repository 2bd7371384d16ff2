package dispatch

import (
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A leader whose clock is wrong would drop, on every replica, all records that are kept for a time, and put into its
// entries a time that the log's clock never goes back from. So leaders go by what the clocks of most of their group's
// voters show, themselves included. Nodes say at every tick what theirs shows (KIND_ALIVE). It is kept as a distance from
// this node's steady clock, which nobody sets, and so still holds when the others are silent, or restart: then above all
// this node must not go by its own clock alone. It does not outlive the process, which may have been away for a weekend.

// clockApartMillisMax is how far clocks may be apart: more than NTP leaves, and than a tick and a frame take.
const clockApartMillisMax = 10_000

func apart(a, b int64) bool { return max(a, b)-min(a, b) > clockApartMillisMax }

// heardClock is what a node's clock showed, from this node's steady clock on, and at which tick it said so.
type heardClock struct {
	distance int64
	at       int
}

// clocks are distances from the steady clock. They never change once published.
type clocks struct {
	own    int64
	others map[raftcore.NodeID]int64
}

// voterClock tells the time to the replicas of partitions.
type voterClock struct {
	own    actors.SteadyClock
	self   raftcore.NodeID
	tables *Tables
}

// time returns how late it is by the clocks of these nodes.
func (c voterClock) time(voters []raftcore.NodeID) actors.Time {
	own := c.own.NowMillis()
	if len(voters) == 1 && voters[0] == c.self {
		return actors.Time{Millis: own, Known: true, Agreed: true, Final: true}
	}
	live, steady := c.tables.live.Load(), c.own.SteadyMillis()
	if live == nil || apart(own-steady, live.clocks.own) { // it has jumped: what the others show now is heard at the next tick
		return actors.Time{}
	}
	shown := make([]int64, 0, len(voters))
	for _, n := range voters {
		if distance, ok := live.clocks.others[n]; ok {
			shown = append(shown, steady+distance)
		} else if n == c.self {
			shown = append(shown, own)
		}
	}
	t := timeOfMost(shown, len(voters))
	if !apart(own, t.Millis) {
		t.Millis = own
	}
	return t
}

// timeOfMost judges what the clocks show of those voters who have told. Where more than half of all are close together, the
// one in the middle is among them; of two that are apart it is the later one, by which no record looks older than it is.
func timeOfMost(shown []int64, voters int) actors.Time {
	most := voters/2 + 1
	if len(shown) < most {
		return actors.Time{}
	}
	slices.Sort(shown)
	t := actors.Time{Millis: shown[len(shown)/2], Known: true, Final: len(shown) == voters}
	for i, first := range shown[:len(shown)-most+1] {
		t.Agreed = t.Agreed || !apart(first, shown[i+most-1])
	}
	return t
}

// hearClock takes note of what a node's clock shows. The first time counts at once: a leader may wait for it.
func (h *hearing) hearClock(n raftcore.NodeID, millis int64) {
	if millis <= 0 { // not told
		return
	}
	_, known := h.clocks[n]
	h.clocks[n] = heardClock{millis - h.cfg.clock.SteadyMillis(), h.now}
	if before := h.cfg.Tables.live.Load(); before != nil && !known {
		live := *before
		live.clocks = h.distances()
		h.cfg.Tables.live.Store(&live)
	}
}

// distances returns what is known of the others' clocks. When this node's own has jumped, the machine may have slept, and its
// steady clock with it: for half an election timeout, which is less than leaders wait, only those count that it has heard since.
func (h *hearing) distances() clocks {
	own := h.cfg.clock
	c := clocks{own.NowMillis() - own.SteadyMillis(), make(map[raftcore.NodeID]int64, len(h.clocks))}
	if apart(c.own, h.own) {
		h.jumped = h.now
	}
	h.own = c.own
	for n, heard := range h.clocks { // each by itself: the order does not matter
		if heard.at >= h.jumped || h.now-h.jumped >= h.electionTicks()/2 {
			c.others[n] = heard.distance
		}
	}
	return c
}

// Time returns how late it is by the clocks of most nodes, as a leader here goes by it.
func (c *Core) Time() actors.Time {
	return voterClock{c.cfg.clock, c.cfg.Replica.Node, c.cfg.Tables}.time(nodesOf(c.Table().Meta))
}

func nodesOf(meta *metadata.State) (nodes []raftcore.NodeID) {
	for _, n := range meta.Nodes() {
		nodes = append(nodes, raftcore.NodeID(n.GetNodeId()))
	}
	return nodes
}

// watchClock says so when this node's clock has been far from those of most nodes for an election timeout, or there is no
// telling which one is right.
func (h *hearing) watchClock() {
	own := h.cfg.Replica.Clock.NowMillis()
	t := voterClock{h.cfg.clock, h.cfg.Replica.Node, h.cfg.Tables}.time(nodesOf(h.meta))
	if !t.Known || t.Agreed && !apart(own, t.Millis) {
		h.apart = 0
		return
	}
	if h.apart++; h.apart != h.electionTicks() {
		return
	}
	if !t.Agreed {
		h.cfg.Replica.Logger.Warn("clock skew: no majority of nodes agrees on the time, so time-based retention is paused; check NTP on all nodes")
		return
	}
	h.cfg.Replica.Logger.Warn("clock skew: this node's clock differs from most other nodes, so the node is using the majority's time; check NTP on this node", "ahead_seconds", (own-t.Millis)/1000)
}
