package dispatch

import (
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A leader with a wrong clock could make time-based retention delete all records. It would also
// write a wrong timestamp into the log, where time never moves backwards. Leaders therefore use the
// time that a majority of their Raft group's voters agree on.
//
// Every node sends its wall clock time in each node heartbeat (KIND_ALIVE). The receiver stores the
// time as an offset from its own monotonic clock, so the value stays usable while the peer is down
// or restarting. Offsets are not persisted, because a node may have been down for days when it
// starts again.

// clockSkewMillisMax is the largest difference at which two clocks are considered to agree. It
// allows for NTP error, and for the delay until a peer's clock reading arrives.
const clockSkewMillisMax = 10_000

func exceedsClockSkewLimit(a, b int64) bool { return max(a, b)-min(a, b) > clockSkewMillisMax }

// peerClockReading is the latest reading of a peer's wall clock, stored as an offset from the local
// monotonic clock.
type peerClockReading struct {
	offsetFromMonotonicMillis int64
	receivedAtTick            int
}

// wallClockOffsets holds the wall clocks of this node and its peers as offsets from the local
// monotonic clock. It is immutable once published.
type wallClockOffsets struct {
	localOffsetMillis int64
	peerOffsetsMillis map[raftcore.NodeID]int64
}

// majorityClock provides a partition replica with the time that a majority of its Raft group's
// voters agree on.
type majorityClock struct {
	localClock     actors.SteadyClock
	localNode      raftcore.NodeID
	publishedState *Tables
}

// majorityAgreedTime returns the current time according to a majority of the voters' clocks.
func (c majorityClock) majorityAgreedTime(voters []raftcore.NodeID) actors.Time {
	own := c.localClock.NowMillis()
	if len(voters) == 1 && voters[0] == c.localNode {
		return actors.Time{Millis: own, Known: true, Agreed: true, Final: true}
	}

	live := c.publishedState.liveness.Load()
	steady := c.localClock.SteadyMillis()
	// The peers' clock offsets are unusable if none are published yet, or if the local clock has
	// jumped since they were published. The time is then unknown until the next tick updates the
	// offsets.
	if live == nil || exceedsClockSkewLimit(own-steady, live.clockOffsets.localOffsetMillis) {
		return actors.Time{}
	}

	readings := make([]int64, 0, len(voters))
	for _, n := range voters {
		if offset, ok := live.clockOffsets.peerOffsetsMillis[n]; ok {
			readings = append(readings, steady+offset)
		} else if n == c.localNode {
			readings = append(readings, own)
		}
	}

	t := medianClockReading(readings, len(voters))
	if !exceedsClockSkewLimit(own, t.Millis) {
		t.Millis = own
	}
	return t
}

// medianClockReading returns the median of the voters' clock readings, or an unknown time if fewer
// than a majority have a reading. If a majority of the clocks agree, the median comes from one of
// those clocks. With an even number of readings, it takes the later of the middle two.
func medianClockReading(readings []int64, voters int) actors.Time {
	quorum := voters/2 + 1
	if len(readings) < quorum {
		return actors.Time{}
	}

	slices.Sort(readings)
	t := actors.Time{Millis: readings[len(readings)/2], Known: true, Final: len(readings) == voters}
	for i, first := range readings[:len(readings)-quorum+1] {
		t.Agreed = t.Agreed || !exceedsClockSkewLimit(first, readings[i+quorum-1])
	}
	return t
}

// recordPeerClock stores a peer's wall clock reading. The first reading from a peer is published to
// the replicas immediately, because a leader may be waiting to learn the time from a majority of
// its voters.
func (h *livenessTracker) recordPeerClock(n raftcore.NodeID, millis int64) {
	if millis <= 0 { // the peer did not send its time
		return
	}

	_, known := h.peerClocks[n]
	h.peerClocks[n] = peerClockReading{millis - h.cfg.monotonicClock.SteadyMillis(), h.currentTick}
	if before := h.cfg.Tables.liveness.Load(); before != nil && !known {
		live := *before
		live.clockOffsets = h.currentClockOffsets()
		h.cfg.Tables.liveness.Store(&live)
	}
}

// currentClockOffsets returns the known offsets of the peers' wall clocks from the local monotonic
// clock.
//
// If the local wall clock jumps, the machine may have been suspended, and the stored offsets may be
// wrong. For half an election timeout after a jump, the result therefore omits the peer readings
// from before the jump. This does not make appends fail: a leader that needs the time for an append
// waits longer than half an election timeout for it.
func (h *livenessTracker) currentClockOffsets() wallClockOffsets {
	own := h.cfg.monotonicClock
	c := wallClockOffsets{own.NowMillis() - own.SteadyMillis(), make(map[raftcore.NodeID]int64, len(h.peerClocks))}
	if exceedsClockSkewLimit(c.localOffsetMillis, h.localClockOffsetMillis) {
		h.lastClockJumpTick = h.currentTick
	}

	h.localClockOffsetMillis = c.localOffsetMillis
	for n, peer := range h.peerClocks { // entries are independent, so order does not matter
		if peer.receivedAtTick >= h.lastClockJumpTick ||
			h.currentTick-h.lastClockJumpTick >= h.electionTimeoutTicks()/2 {
			c.peerOffsetsMillis[n] = peer.offsetFromMonotonicMillis
		}
	}

	return c
}

// Time returns the time that a majority of the cluster's nodes agree on.
func (c *Core) Time() actors.Time {
	return majorityClock{
		c.cfg.monotonicClock, c.cfg.Replica.Node, c.cfg.Tables,
	}.majorityAgreedTime(registeredNodeIDs(c.Table().Meta))
}

func registeredNodeIDs(meta *metadata.State) (nodes []raftcore.NodeID) {
	for _, n := range meta.Nodes() {
		nodes = append(nodes, raftcore.NodeID(n.GetNodeId()))
	}
	return nodes
}

// warnOnClockSkew logs a warning if the local clock disagrees with the majority, or if no majority
// agrees. It logs once, after the condition has lasted for an election timeout.
func (h *livenessTracker) warnOnClockSkew() {
	own := h.cfg.Replica.Clock.NowMillis()
	t := majorityClock{
		h.cfg.monotonicClock, h.cfg.Replica.Node, h.cfg.Tables,
	}.majorityAgreedTime(registeredNodeIDs(h.meta))
	if !t.Known || t.Agreed && !exceedsClockSkewLimit(own, t.Millis) {
		h.ticksWithClockSkew = 0
		return
	}

	h.ticksWithClockSkew++
	if h.ticksWithClockSkew != h.electionTimeoutTicks() {
		return
	}

	if !t.Agreed {
		h.cfg.Replica.Logger.Warn("clock skew: no majority of nodes agrees on the time, so time-based retention is " +
			"paused; check NTP on all nodes")
		return
	}

	h.cfg.Replica.Logger.Warn("clock skew: this node's clock differs from most other nodes, "+
		"so the node is using the majority's time; check NTP on this node", "ahead_seconds", (own-t.Millis)/1000)
}
