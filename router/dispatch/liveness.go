package dispatch

import (
	"maps"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// At each tick, every node sends every other node a heartbeat (KIND_ALIVE) over their existing
// connection. Any other frame also shows that its sender is alive. Health checks, the Controller,
// node draining and quiesced groups rely on this. Active groups use Raft's own heartbeats.

// A node that is about to stop sends KIND_STOPPING instead. Leadership is never transferred to such
// a node, or to one that may be down, because a leader accepts no appends during a transfer until
// it completes or an election timeout passes.

// deadAfterHalfTimeouts is the silence, in halves of an election timeout, after which a node counts
// as dead. A failure must become visible within two election timeouts.
const deadAfterHalfTimeouts = 3

// silentTicksMax is the number of ticks without a frame after which leadership is no longer
// transferred to a node. The count is 1 for a responsive node, so 3 means two missed heartbeats.
const silentTicksMax = 3

// Liveness records how long each node of the cluster has been silent. It is immutable once
// published.
type Liveness struct {
	tick           int
	silentTicks    map[raftcore.NodeID]int
	deadAfterTicks int
	stoppingNodes  []raftcore.NodeID // nodes that are about to stop, ascending; may include this node
	// silentNodes lists the nodes that may be down and must not receive leadership. returnedNodes
	// lists those that came back less than an election timeout ago.
	silentNodes, returnedNodes []raftcore.NodeID // both in ascending order
	clocks                     clockOffsets
}

// Tick returns the number of ticks that the Router had handled when it published l.
func (l *Liveness) Tick() int {
	if l == nil {
		return 0
	}
	return l.tick
}

// Silence returns the number of ticks since the last frame from n, or since this node started if
// none has arrived. known is false for this node and for nodes that are not in the metadata.
func (l *Liveness) Silence(n raftcore.NodeID) (ticks int, known bool) {
	if l == nil {
		return 0, false
	}
	ticks, known = l.silentTicks[n]
	return ticks, known
}

// Alive reports whether n has sent a frame recently. A node whose silence is unknown counts as
// alive.
func (l *Liveness) Alive(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return !known || ticks < l.deadAfterTicks
}

// Hears reports whether a frame from n arrived within the last half election timeout.
func (l *Liveness) Hears(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return known && ticks <= l.deadAfterTicks/deadAfterHalfTimeouts
}

// Leaving reports whether n is about to stop and is transferring its leaderships.
func (l *Liveness) Leaving(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.stoppingNodes, n)
}

// isSilent reports whether n may be down: it has missed some heartbeats or refuses connections.
func (l *Liveness) isSilent(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.silentNodes, n)
}

// MayBeDown reports whether n may be down or is about to stop. Either way, the groups that it leads
// will soon have other leaders.
func (l *Liveness) MayBeDown(n raftcore.NodeID) bool { return l.Leaving(n) || l.isSilent(n) }

// hasReturned reports whether n restarted or ended a silence less than an election timeout ago.
func (l *Liveness) hasReturned(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.returnedNodes, n)
}

// livenessTracker is the Router's mutable state from which Liveness is built. All times are in
// ticks.
type livenessTracker struct {
	*routerState
	pacer *pacer

	nowTicks           int
	lastSeenTick       map[raftcore.NodeID]int
	startNumbers       map[raftcore.NodeID]uint64 // each node's restart count, from its latest frame
	stoppingSinceTick  map[raftcore.NodeID]int    // when each node last announced that it is stopping
	returnedAtTick     map[raftcore.NodeID]int    // when each node restarted or ended a silence
	lacksMetadataQuery map[raftcore.NodeID]bool   // nodes whose build is too old for metadata queries

	peerClocks       map[raftcore.NodeID]peerClock
	localClockOffset int64 // local wall clock minus monotonic clock at the last tick, in milliseconds
	clockJumpTick    int   // when the local wall clock last jumped
	skewedTicks      int   // how long the local clock has disagreed with the majority
}

func newLivenessTracker(r *routerState, p *pacer) livenessTracker {
	return livenessTracker{routerState: r, pacer: p, lastSeenTick: map[raftcore.NodeID]int{}, startNumbers: map[raftcore.NodeID]uint64{}, stoppingSinceTick: map[raftcore.NodeID]int{}, returnedAtTick: map[raftcore.NodeID]int{}, lacksMetadataQuery: map[raftcore.NodeID]bool{}, peerClocks: map[raftcore.NodeID]peerClock{}}
}

// recordFrame records a frame from n. It reports whether n has restarted since its previous frame,
// and for how many ticks it had been silent.
func (h *livenessTracker) recordFrame(n raftcore.NodeID, start uint64) (restarted bool, silence int) {
	before, known := h.startNumbers[n]
	if last, ok := h.lastSeenTick[n]; ok {
		silence = h.nowTicks - last
	}
	h.lastSeenTick[n], h.startNumbers[n] = h.nowTicks, start
	if restarted = known && start != before; restarted {
		delete(h.stoppingSinceTick, n)
	}
	if restarted || silence >= silentTicksMax {
		h.returnedAtTick[n] = h.nowTicks
	}
	return restarted, silence
}

// markGone backdates the last frame from n, so that at the next tick n has been silent for at least
// the given number of ticks.
func (h *livenessTracker) markGone(n raftcore.NodeID, ticks int) {
	if last, ok := h.lastSeenTick[n]; ok {
		h.lastSeenTick[n] = min(last, h.nowTicks+1-ticks)
	}
}

// silentNodes returns the nodes that may be down and must not receive leadership.
func (h *livenessTracker) silentNodes() (nodes []raftcore.NodeID) {
	for n, last := range h.lastSeenTick { // sorted below, so map order does not matter
		if h.nowTicks-last >= silentTicksMax {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// recentlyReturnedNodes returns the nodes that came back within the given number of ticks, and
// drops older entries.
func (h *livenessTracker) recentlyReturnedNodes(ticks int) []raftcore.NodeID {
	maps.DeleteFunc(h.returnedAtTick, func(_ raftcore.NodeID, since int) bool { return h.nowTicks-since >= ticks })
	return slices.Sorted(maps.Keys(h.returnedAtTick))
}

func (r *Router) tick(ctx actor.Context, m *actors.ClockTick) {
	r.liveness.nowTicks++
	live := &Liveness{tick: r.liveness.nowTicks, silentTicks: make(map[raftcore.NodeID]int, len(r.meta.Nodes())), deadAfterTicks: r.electionTicks() * deadAfterHalfTimeouts / 2}
	for _, n := range r.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == r.cfg.Replica.Node {
			continue
		}
		last, ok := r.liveness.lastSeenTick[id]
		if !ok { // start counting a new node's silence from this tick
			last = r.liveness.nowTicks
			r.liveness.lastSeenTick[id] = last
		}
		if live.silentTicks[id] = r.liveness.nowTicks - last; live.silentTicks[id] == r.electionTicks() {
			r.liveness.suspectNode(ctx, id)
		}
		r.liveness.sendHeartbeat(id)
	}
	live.stoppingNodes, live.clocks = r.liveness.stoppingNodes(), r.liveness.currentClockOffsets()
	live.silentNodes, live.returnedNodes = r.liveness.silentNodes(), r.liveness.recentlyReturnedNodes(r.electionTicks())
	r.cfg.Tables.liveness.Store(live)
	ctx.Send(r.clock, m)
	if r.repairer != nil {
		ctx.Send(r.repairer, m)
	}
	r.liveness.warnOnClockSkew()
	r.metadataQuery.tick(ctx)
	r.pacer.startNextReplicas(ctx)
	r.pacer.sendQueuedNotices(ctx)
	r.tickDiskSpace()
	r.liveness.announceFailedReplicas()
	r.reporter.sendReportIfDue(ctx)
	r.announcer.announce()
	r.reporter.tickController(ctx, live)
}

// sendHeartbeat sends n a heartbeat, which also shows whether this node is about to stop.
func (h *livenessTracker) sendHeartbeat(n raftcore.NodeID) {
	kind := raftv1.Control_KIND_ALIVE
	if _, leaving := h.stoppingSinceTick[h.cfg.Replica.Node]; leaving {
		kind = raftv1.Control_KIND_STOPPING
	}
	h.cfg.Sender.SendControl(n, &raftv1.Control{Kind: kind, TimeMs: h.cfg.Replica.Clock.NowMillis(), Answers: true})
}

// handleHeartbeat records the contents of a heartbeat from n.
func (h *livenessTracker) handleHeartbeat(n raftcore.NodeID, c *raftv1.Control) {
	h.lacksMetadataQuery[n] = !c.GetAnswers()
	h.recordClock(n, c.GetTimeMs())
}

// markLeaving records that node n, which may be this node, is about to stop. It publishes that
// immediately, so that two stopping nodes do not transfer leadership to each other.
func (h *livenessTracker) markLeaving(n raftcore.NodeID) {
	_, known := h.stoppingSinceTick[n]
	h.stoppingSinceTick[n] = h.nowTicks
	if known {
		return
	}
	if n == h.cfg.Replica.Node {
		for _, peer := range h.meta.Nodes() {
			if id := raftcore.NodeID(peer.GetNodeId()); id != n {
				h.sendHeartbeat(id)
			}
		}
	}
	h.publishUnavailable()
}

// publishUnavailable immediately publishes which nodes must not receive leadership.
func (h *livenessTracker) publishUnavailable() {
	if before := h.cfg.Tables.liveness.Load(); before != nil {
		live := *before
		live.stoppingNodes, live.silentNodes = h.stoppingNodes(), h.silentNodes()
		h.cfg.Tables.liveness.Store(&live)
	}
}

// stoppingNodes returns the nodes that are about to stop. It first drops peers that have not
// repeated their announcement for an election timeout.
func (h *livenessTracker) stoppingNodes() []raftcore.NodeID {
	maps.DeleteFunc(h.stoppingSinceTick, func(n raftcore.NodeID, announcedAt int) bool {
		return n != h.cfg.Replica.Node && h.nowTicks-announcedAt >= h.electionTicks()
	})
	return slices.Sorted(maps.Keys(h.stoppingSinceTick))
}

func (r *routerState) electionTicks() int {
	if n := r.cfg.Replica.ElectionTicks; n > 0 {
		return n
	}
	return electionTicksDefault
}

// electionTicksDefault must match the default that replicas use.
const electionTicksDefault = 10
