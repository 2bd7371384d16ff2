package dispatch

import (
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A leader with a wrong clock would make every replica drop all records under time-based retention,
// and would write a timestamp into the log, whose time never moves backwards. Leaders therefore use
// the time that a majority of their group's voters agree on, counting themselves.
//
// Every node sends its wall clock time at each tick (KIND_ALIVE). The receiver stores it as an
// offset from its own monotonic clock, so the value stays usable while peers are silent or
// restarting, which is when relying on the local clock alone is most dangerous. Offsets are not
// persisted, because a node may have been down for days when it starts again.

// clockSkewMillisMax is the largest difference at which two clocks still agree. It exceeds the
// error that NTP leaves plus the delay of one tick and one frame.
const clockSkewMillisMax = 10_000

func exceedsClockSkew(a, b int64) bool { return max(a, b)-min(a, b) > clockSkewMillisMax }

// peerClock is a peer's wall clock as an offset in milliseconds from the local monotonic clock,
// with the tick at which it was received.
type peerClock struct {
	offsetMillis int64
	receivedTick int
}

// clockOffsets holds the wall clocks of this node and its peers as offsets from the local monotonic
// clock. It is immutable once published.
type clockOffsets struct {
	localOffset int64
	peerOffsets map[raftcore.NodeID]int64
}

// voterClock provides partition replicas with the time that a majority of their voters agree on.
type voterClock struct {
	localClock actors.SteadyClock
	localNode  raftcore.NodeID
	tables     *Tables
}

// agreedTime returns the current time according to the clocks of voters.
func (c voterClock) agreedTime(voters []raftcore.NodeID) actors.Time {
	own := c.localClock.NowMillis()
	if len(voters) == 1 && voters[0] == c.localNode {
		return actors.Time{Millis: own, Known: true, Agreed: true, Final: true}
	}
	live, steady := c.tables.liveness.Load(), c.localClock.SteadyMillis()
	// The local clock has jumped. The time is unknown until the next tick updates the offsets.
	if live == nil || exceedsClockSkew(own-steady, live.clocks.localOffset) {
		return actors.Time{}
	}
	readings := make([]int64, 0, len(voters))
	for _, n := range voters {
		if offset, ok := live.clocks.peerOffsets[n]; ok {
			readings = append(readings, steady+offset)
		} else if n == c.localNode {
			readings = append(readings, own)
		}
	}
	t := majorityTime(readings, len(voters))
	if !exceedsClockSkew(own, t.Millis) {
		t.Millis = own
	}
	return t
}

// majorityTime computes the time from the clock readings, which may cover only some of the
// voters. It takes the median: if a majority of the clocks agree, the median is one of them. Of two
// readings it takes the later one.
func majorityTime(readings []int64, voters int) actors.Time {
	quorum := voters/2 + 1
	if len(readings) < quorum {
		return actors.Time{}
	}
	slices.Sort(readings)
	t := actors.Time{Millis: readings[len(readings)/2], Known: true, Final: len(readings) == voters}
	for i, first := range readings[:len(readings)-quorum+1] {
		t.Agreed = t.Agreed || !exceedsClockSkew(first, readings[i+quorum-1])
	}
	return t
}

// recordClock stores a peer's clock reading. The first reading from a peer is published
// immediately, because a leader may be waiting for it.
func (h *livenessTracker) recordClock(n raftcore.NodeID, millis int64) {
	if millis <= 0 { // the peer did not send its time
		return
	}
	_, known := h.peerClocks[n]
	h.peerClocks[n] = peerClock{millis - h.cfg.clock.SteadyMillis(), h.nowTicks}
	if before := h.cfg.Tables.liveness.Load(); before != nil && !known {
		live := *before
		live.clocks = h.currentClockOffsets()
		h.cfg.Tables.liveness.Store(&live)
	}
}

// currentClockOffsets returns the known offsets of the peers' clocks.
//
// A jump of the local wall clock may mean that the machine was suspended, which invalidates the
// offsets. For half an election timeout after a jump, only readings received since the jump are
// used. Leaders wait longer than that for a usable clock reading, so no append fails.
func (h *livenessTracker) currentClockOffsets() clockOffsets {
	own := h.cfg.clock
	c := clockOffsets{own.NowMillis() - own.SteadyMillis(), make(map[raftcore.NodeID]int64, len(h.peerClocks))}
	if exceedsClockSkew(c.localOffset, h.localClockOffset) {
		h.clockJumpTick = h.nowTicks
	}
	h.localClockOffset = c.localOffset
	for n, peer := range h.peerClocks { // entries are independent, so order does not matter
		if peer.receivedTick >= h.clockJumpTick || h.nowTicks-h.clockJumpTick >= h.electionTicks()/2 {
			c.peerOffsets[n] = peer.offsetMillis
		}
	}
	return c
}

// Time returns the time that a majority of the cluster's nodes agree on, computed as a leader on
// this node would.
func (c *Core) Time() actors.Time {
	return voterClock{c.cfg.clock, c.cfg.Replica.Node, c.cfg.Tables}.agreedTime(nodesOf(c.Table().Meta))
}

func nodesOf(meta *metadata.State) (nodes []raftcore.NodeID) {
	for _, n := range meta.Nodes() {
		nodes = append(nodes, raftcore.NodeID(n.GetNodeId()))
	}
	return nodes
}

// warnOnClockSkew logs a warning once the local clock has disagreed with the majority for an
// election timeout, or no majority has agreed for that long.
func (h *livenessTracker) warnOnClockSkew() {
	own := h.cfg.Replica.Clock.NowMillis()
	t := voterClock{h.cfg.clock, h.cfg.Replica.Node, h.cfg.Tables}.agreedTime(nodesOf(h.meta))
	if !t.Known || t.Agreed && !exceedsClockSkew(own, t.Millis) {
		h.skewedTicks = 0
		return
	}
	if h.skewedTicks++; h.skewedTicks != h.electionTicks() {
		return
	}
	if !t.Agreed {
		h.cfg.Replica.Logger.Warn("clock skew: no majority of nodes agrees on the time, so time-based retention is paused; check NTP on all nodes")
		return
	}
	h.cfg.Replica.Logger.Warn("clock skew: this node's clock differs from most other nodes, so the node is using the majority's time; check NTP on this node", "ahead_seconds", (own-t.Millis)/1000)
}
