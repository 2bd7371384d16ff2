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

// silenceMaxHalves is how long a node may be silent and still count as alive, in halves of an
// election timeout. A failure must become visible within two election timeouts.
const silenceMaxHalves = 3

// silentTicksMax is the silence, in ticks, at which a node no longer receives leadership. A node
// whose frame has just arrived has a silence of one tick, so this means two missed heartbeats.
const silentTicksMax = 3

// Liveness records how long each node of the cluster has been silent. It is immutable once
// published.
type Liveness struct {
	tick       int
	silence    map[raftcore.NodeID]int
	silenceMax int
	leaving    []raftcore.NodeID // ascending; may include this node
	// silent lists the nodes that may be down and must not receive leadership. returned lists those
	// that came back less than an election timeout ago.
	silent, returned []raftcore.NodeID // ascending
	clocks           clockOffsets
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
	ticks, known = l.silence[n]
	return ticks, known
}

// Alive reports whether n has sent a frame recently. A node whose silence is unknown counts as
// alive.
func (l *Liveness) Alive(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return !known || ticks < l.silenceMax
}

// Hears reports whether a frame from n arrived within the last half election timeout.
func (l *Liveness) Hears(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return known && ticks <= l.silenceMax/silenceMaxHalves
}

// Leaving reports whether n is about to stop and is transferring its leaderships.
func (l *Liveness) Leaving(n raftcore.NodeID) bool { return l != nil && slices.Contains(l.leaving, n) }

// isSilent reports whether n may be down: it has missed some heartbeats or refuses connections.
func (l *Liveness) isSilent(n raftcore.NodeID) bool { return l != nil && slices.Contains(l.silent, n) }

// MayBeDown reports whether n may be down or is about to stop. Either way, the groups that it leads
// will soon have other leaders.
func (l *Liveness) MayBeDown(n raftcore.NodeID) bool { return l.Leaving(n) || l.isSilent(n) }

// hasReturned reports whether n restarted or ended a silence less than an election timeout ago.
func (l *Liveness) hasReturned(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.returned, n)
}

// livenessTracker is the Router's mutable state from which Liveness is built. All times are in
// ticks.
type livenessTracker struct {
	*routerState
	pacer *pacer

	now           int
	lastSeen      map[raftcore.NodeID]int
	startNumbers  map[raftcore.NodeID]uint64 // from each node's latest frame
	leaving       map[raftcore.NodeID]int    // when each node last announced that it is stopping
	returnedAt    map[raftcore.NodeID]int    // when each node restarted or ended a silence
	cannotConfirm map[raftcore.NodeID]bool   // nodes whose build predates KIND_ASK_METADATA

	clocks      map[raftcore.NodeID]peerClock
	ownOffset   int64 // local wall clock minus monotonic clock at the last tick, in milliseconds
	jumpedAt    int   // when the local wall clock last jumped
	skewedTicks int   // how long the local clock has disagreed with the majority
}

func newLivenessTracker(r *routerState, p *pacer) livenessTracker {
	return livenessTracker{routerState: r, pacer: p, lastSeen: map[raftcore.NodeID]int{}, startNumbers: map[raftcore.NodeID]uint64{}, leaving: map[raftcore.NodeID]int{}, returnedAt: map[raftcore.NodeID]int{}, cannotConfirm: map[raftcore.NodeID]bool{}, clocks: map[raftcore.NodeID]peerClock{}}
}

// recordFrame records a frame from n. It reports whether n has restarted since its previous frame,
// and for how many ticks it had been silent.
func (h *livenessTracker) recordFrame(n raftcore.NodeID, start uint64) (restarted bool, silence int) {
	before, known := h.startNumbers[n]
	if last, ok := h.lastSeen[n]; ok {
		silence = h.now - last
	}
	h.lastSeen[n], h.startNumbers[n] = h.now, start
	if restarted = known && start != before; restarted {
		delete(h.leaving, n)
	}
	if restarted || silence >= silentTicksMax {
		h.returnedAt[n] = h.now
	}
	return restarted, silence
}

// markGone backdates the last frame from n, so that at the next tick n has been silent for at least
// the given number of ticks.
func (h *livenessTracker) markGone(n raftcore.NodeID, ticks int) {
	if last, ok := h.lastSeen[n]; ok {
		h.lastSeen[n] = min(last, h.now+1-ticks)
	}
}

// silent returns the nodes that may be down and must not receive leadership.
func (h *livenessTracker) silent() (nodes []raftcore.NodeID) {
	for n, last := range h.lastSeen { // sorted below, so map order does not matter
		if h.now-last >= silentTicksMax {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// returned returns the nodes that came back within the given number of ticks, and drops older
// entries.
func (h *livenessTracker) returned(ticks int) []raftcore.NodeID {
	maps.DeleteFunc(h.returnedAt, func(_ raftcore.NodeID, since int) bool { return h.now-since >= ticks })
	return slices.Sorted(maps.Keys(h.returnedAt))
}

func (r *Router) tick(ctx actor.Context, m *actors.ClockTick) {
	r.liveness.now++
	live := &Liveness{tick: r.liveness.now, silence: make(map[raftcore.NodeID]int, len(r.meta.Nodes())), silenceMax: r.electionTicks() * silenceMaxHalves / 2}
	for _, n := range r.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == r.cfg.Replica.Node {
			continue
		}
		last, ok := r.liveness.lastSeen[id]
		if !ok { // a new node's silence starts now
			last = r.liveness.now
			r.liveness.lastSeen[id] = last
		}
		if live.silence[id] = r.liveness.now - last; live.silence[id] == r.electionTicks() {
			r.liveness.suspect(ctx, id)
		}
		r.liveness.sendAlive(id)
	}
	live.leaving, live.clocks = r.liveness.stillLeaving(), r.liveness.offsets()
	live.silent, live.returned = r.liveness.silent(), r.liveness.returned(r.electionTicks())
	r.cfg.Tables.live.Store(live)
	ctx.Send(r.clock, m)
	if r.repairer != nil {
		ctx.Send(r.repairer, m)
	}
	r.liveness.warnOnClockSkew()
	r.query.tick(ctx)
	r.pacer.startNextReplicas(ctx)
	r.pacer.sendQueuedNotices(ctx)
	r.tickDiskSpace()
	r.liveness.announceFailedReplicas()
	r.reporter.report(ctx)
	r.announcer.announce()
	r.reporter.tickController(ctx, live)
}

// sendAlive sends n a heartbeat, which also shows whether this node is about to stop.
func (h *livenessTracker) sendAlive(n raftcore.NodeID) {
	kind := raftv1.Control_KIND_ALIVE
	if _, leaving := h.leaving[h.cfg.Replica.Node]; leaving {
		kind = raftv1.Control_KIND_STOPPING
	}
	h.cfg.Sender.SendControl(n, &raftv1.Control{Kind: kind, TimeMs: h.cfg.Replica.Clock.NowMillis(), Answers: true})
}

// handleAlive records the contents of a heartbeat from n.
func (h *livenessTracker) handleAlive(n raftcore.NodeID, c *raftv1.Control) {
	h.cannotConfirm[n] = !c.GetAnswers()
	h.recordClock(n, c.GetTimeMs())
}

// markLeaving records that n, which may be this node, is about to stop. It takes effect without
// waiting for the next tick, because n starts transferring leadership immediately and must not pick
// another stopping node.
func (h *livenessTracker) markLeaving(n raftcore.NodeID) {
	_, known := h.leaving[n]
	h.leaving[n] = h.now
	if known {
		return
	}
	if n == h.cfg.Replica.Node {
		for _, peer := range h.meta.Nodes() {
			if id := raftcore.NodeID(peer.GetNodeId()); id != n {
				h.sendAlive(id)
			}
		}
	}
	h.publishUnavailable()
}

// publishUnavailable immediately publishes which nodes must not receive leadership.
func (h *livenessTracker) publishUnavailable() {
	if before := h.cfg.Tables.live.Load(); before != nil {
		live := *before
		live.leaving, live.silent = h.stillLeaving(), h.silent()
		h.cfg.Tables.live.Store(&live)
	}
}

// stillLeaving returns the nodes that are about to stop. It first drops peers that have not
// repeated their announcement for an election timeout.
func (h *livenessTracker) stillLeaving() []raftcore.NodeID {
	maps.DeleteFunc(h.leaving, func(n raftcore.NodeID, announcedAt int) bool {
		return n != h.cfg.Replica.Node && h.now-announcedAt >= h.electionTicks()
	})
	return slices.Sorted(maps.Keys(h.leaving))
}

func (r *routerState) electionTicks() int {
	if n := r.cfg.Replica.ElectionTicks; n > 0 {
		return n
	}
	return electionTicksDefault
}

// electionTicksDefault must match the default that replicas use.
const electionTicksDefault = 10
