package dispatch

import (
	"maps"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// At each tick, every node sends a node heartbeat (KIND_ALIVE) to every other node. Any other
// message on the sender's own stream also shows that it is alive. Health checks, the Controller, node
// draining and quiesced Raft groups use this to detect failures. Active Raft groups use Raft's own
// heartbeats.

// A node that is about to stop sends KIND_STOPPING as its heartbeat. Leadership is never
// transferred to a node that is stopping or may be down. Such a transfer could block appends for a
// whole election timeout.

// halfElectionTimeoutsUntilDead is how long a node must be silent to count as dead, in halves of an
// election timeout. Waiting 1.5 election timeouts ensures that a failure is detected within 2
// election timeouts.
const halfElectionTimeoutsUntilDead = 3

// ticksUntilPeerSuspected is the number of ticks without a message after which a node is suspected
// to be down. A suspected node receives no leadership transfers. A healthy node's last heartbeat is
// already one tick old when it is checked, so 3 means two missed heartbeats.
const ticksUntilPeerSuspected = 3

// Liveness records how long each node of the cluster has been silent. It is immutable once
// published.
type Liveness struct {
	publishedAtTick       int
	ticksSinceLastMessage map[raftcore.NodeID]int
	deadAfterTicks        int
	stoppingNodes         []raftcore.NodeID // nodes that are about to stop, ascending; may include this node
	// unresponsiveNodes lists the nodes that may be down and must not receive leadership.
	// recentlyRecoveredNodes lists those that came back less than an election timeout ago.
	unresponsiveNodes, recentlyRecoveredNodes []raftcore.NodeID // both in ascending order
	unseenNodes                               []raftcore.NodeID // nodes that have sent no message yet
	demotedNodes                              []raftcore.NodeID // nodes that should not lead; may include this node
	clockOffsets                              wallClockOffsets
	compactionRoomByNode                      map[raftcore.NodeID]uint64
}

// Tick returns the number of ticks that the Router had handled when it published l.
func (l *Liveness) Tick() int {
	if l == nil {
		return 0
	}
	return l.publishedAtTick
}

// Silence returns the number of ticks since the last message from node n. If none has arrived, it
// counts from this node's start. known is false if n is this node or is not in the metadata.
func (l *Liveness) Silence(n raftcore.NodeID) (ticks int, known bool) {
	if l == nil {
		return 0, false
	}
	ticks, known = l.ticksSinceLastMessage[n]
	return ticks, known
}

// Alive reports whether node n has sent a message within the last 1.5 election timeouts. It returns
// true for the local node and for unknown nodes.
func (l *Liveness) Alive(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return !known || ticks < l.deadAfterTicks
}

// IsConfirmedAlive is like Alive, but returns false for a node that has not sent any message yet,
// and for unknown nodes and the local node.
func (l *Liveness) IsConfirmedAlive(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return known && ticks < l.deadAfterTicks && !slices.Contains(l.unseenNodes, n)
}

// IsUnseen reports whether this node has run for at least a tick without any message from node n. Alive
// is still true for such a node at first, although it may have been down for a long time.
func (l *Liveness) IsUnseen(n raftcore.NodeID) bool {
	return l.Tick() > 0 && slices.Contains(l.unseenNodes, n)
}

// Hears reports whether a message from node n arrived within the last half election timeout.
func (l *Liveness) Hears(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return known && ticks <= l.deadAfterTicks/halfElectionTimeoutsUntilDead
}

// Leaving reports whether n is about to stop and is transferring its leaderships.
func (l *Liveness) Leaving(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.stoppingNodes, n)
}

// isUnresponsive reports whether n may be down: it has missed some heartbeats or refuses
// connections.
func (l *Liveness) isUnresponsive(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.unresponsiveNodes, n)
}

// MayBeDown reports whether node n is unresponsive or about to stop. In both cases, its Raft groups
// will soon have new leaders.
func (l *Liveness) MayBeDown(n raftcore.NodeID) bool { return l.Leaving(n) || l.isUnresponsive(n) }

// IsStable reports whether node n is responsive, is not about to stop, and has not restarted or
// been silent within the last election timeout.
func (l *Liveness) IsStable(n raftcore.NodeID) bool {
	return !l.MayBeDown(n) && !l.recentlyRecovered(n)
}

// recentlyRecovered reports whether node n restarted, or resumed sending messages, less than an
// election timeout ago.
func (l *Liveness) recentlyRecovered(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.recentlyRecoveredNodes, n)
}

// livenessTracker records when the Router last received a message from each node. The Router
// publishes it as an immutable Liveness on every tick.
type livenessTracker struct {
	*routerState
	replicaThrottler *replicaThrottler

	currentTick  int
	lastSeenTick map[raftcore.NodeID]int
	// Each node's restart count, from its latest message.
	peerRestartCounts      map[raftcore.NodeID]uint64
	lastShutdownNoticeTick map[raftcore.NodeID]int // when each node last announced that it is stopping
	// recoveredAtTick holds the tick at which each node last restarted or resumed sending messages.
	recoveredAtTick          map[raftcore.NodeID]int
	compactionRoomByNode     map[raftcore.NodeID]uint64
	nodesWithUnconfirmedACLs map[raftcore.NodeID]bool // may include this node

	peerClocks             map[raftcore.NodeID]peerClockReading
	localClockOffsetMillis int64 // local wall clock minus monotonic clock at the last tick, in milliseconds
	lastClockJumpTick      int   // when the local wall clock last jumped
	ticksWithClockSkew     int   // how long the local clock has disagreed with the majority
}

func newLivenessTracker(r *routerState, p *replicaThrottler) livenessTracker {
	return livenessTracker{
		routerState:              r,
		replicaThrottler:         p,
		lastSeenTick:             map[raftcore.NodeID]int{},
		peerRestartCounts:        map[raftcore.NodeID]uint64{},
		lastShutdownNoticeTick:   map[raftcore.NodeID]int{},
		recoveredAtTick:          map[raftcore.NodeID]int{},
		compactionRoomByNode:     map[raftcore.NodeID]uint64{},
		nodesWithUnconfirmedACLs: map[raftcore.NodeID]bool{},
		peerClocks:               map[raftcore.NodeID]peerClockReading{},
	}
}

// recordPeerActivity records that a frame (a batch of messages) arrived from node n. It returns
// whether n has restarted since its previous frame, and the number of ticks between the two frames.
func (h *livenessTracker) recordPeerActivity(n raftcore.NodeID, restartCount uint64) (restarted bool, silentTicks int) {
	before, known := h.peerRestartCounts[n]
	if last, ok := h.lastSeenTick[n]; ok {
		silentTicks = h.currentTick - last
	}

	h.lastSeenTick[n] = h.currentTick
	h.peerRestartCounts[n] = restartCount
	restarted = known && restartCount != before
	if restarted {
		delete(h.lastShutdownNoticeTick, n)
	}
	if restarted || silentTicks >= ticksUntilPeerSuspected {
		h.recoveredAtTick[n] = h.currentTick
	}
	return restarted, silentTicks
}

// backdatePeerLastSeen moves back the time of the last message from node n, whose process has
// exited. At the next tick, n appears to have been silent for at least the given number of ticks.
func (h *livenessTracker) backdatePeerLastSeen(n raftcore.NodeID, ticks int) {
	if last, ok := h.lastSeenTick[n]; ok {
		h.lastSeenTick[n] = min(last, h.currentTick+1-ticks)
	}
}

// unresponsiveNodes returns the nodes that may be down and must not receive leadership.
func (h *livenessTracker) unresponsiveNodes() (nodes []raftcore.NodeID) {
	for n, last := range h.lastSeenTick { // sorted below, so map order does not matter
		if h.currentTick-last >= ticksUntilPeerSuspected {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// recentlyRecoveredNodes returns the nodes that restarted or resumed sending messages within the
// given number of ticks. It removes earlier recoveries from recoveredAtTick.
func (h *livenessTracker) recentlyRecoveredNodes(ticks int) []raftcore.NodeID {
	maps.DeleteFunc(h.recoveredAtTick, func(_ raftcore.NodeID, since int) bool { return h.currentTick-since >= ticks })
	return slices.Sorted(maps.Keys(h.recoveredAtTick))
}

func (r *Router) tick(ctx actor.Context, m *actors.ClockTick) {
	r.liveness.currentTick++
	r.liveness.setACLsUnconfirmed(r.cfg.Replica.Node, r.metadataChecker.hasUnconfirmedACLs())
	live := r.publishLiveness(ctx)
	ctx.Send(r.clockActor, m)
	if r.logCleaner != nil {
		ctx.Send(r.logCleaner, m)
	}
	if r.logRepairer != nil {
		ctx.Send(r.logRepairer, m)
	}

	r.liveness.warnOnClockSkew()
	r.metadataChecker.tick(ctx)
	r.quiescedReader.tick(ctx)
	r.replicaThrottler.startNextReplicas(ctx)
	r.replicaThrottler.sendQueuedLivenessNotices(ctx)
	r.refreshDiskFullStatus()
	r.refreshFillingDisks()
	r.publishSmallestMemory()
	r.reconciler.removeObsoleteTombstones(ctx)
	r.liveness.announceFailedReplicas()
	if r.liveness.currentTick%r.reportIntervalTicks() == 0 {
		messagesMayBeLost := r.checkForMessageLoss()
		r.statusReporter.sendReport(ctx, messagesMayBeLost)
		r.leaderAnnouncer.announceLeaderships(messagesMayBeLost)
		r.transferLeadershipsIfDemoted(ctx, live)
	}

	r.statusReporter.tickController(ctx, live)

	// The first queued message wakes a peer's sender. The heartbeats come last, so that they usually
	// share a frame with the other messages of this tick.
	r.liveness.sendHeartbeats()
}

// publishLiveness publishes the liveness of all nodes at the current tick. It also notifies the
// replicas of a node that has just become suspect, so it must run only once for each tick after 0.
func (r *Router) publishLiveness(ctx actor.Context) *Liveness {
	live := &Liveness{
		publishedAtTick:       r.liveness.currentTick,
		ticksSinceLastMessage: make(map[raftcore.NodeID]int, len(r.meta.Nodes())),
		deadAfterTicks:        r.electionTimeoutTicks() * halfElectionTimeoutsUntilDead / 2,
	}

	for _, n := range r.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == r.cfg.Replica.Node {
			continue
		}

		last, ok := r.liveness.lastSeenTick[id]
		if !ok { // a newly registered node counts as seen at this tick
			last = r.liveness.currentTick
			r.liveness.lastSeenTick[id] = last
		}

		if _, seen := r.liveness.peerRestartCounts[id]; !seen {
			live.unseenNodes = append(live.unseenNodes, id)
		}

		live.ticksSinceLastMessage[id] = r.liveness.currentTick - last
		if live.ticksSinceLastMessage[id] == r.electionTimeoutTicks() {
			r.liveness.notifyNodeMayBeDown(ctx, id)
		}
	}

	live.stoppingNodes, live.clockOffsets = r.liveness.stoppingNodes(), r.liveness.currentClockOffsets()
	live.unresponsiveNodes, live.recentlyRecoveredNodes =
		r.liveness.unresponsiveNodes(), r.liveness.recentlyRecoveredNodes(r.electionTimeoutTicks())
	live.demotedNodes = r.liveness.demotedNodes()
	live.compactionRoomByNode = maps.Clone(r.liveness.compactionRoomByNode)
	r.cfg.Tables.liveness.Store(live)
	return live
}

// checkForMessageLoss reports whether a message to a peer may have been lost since the last call.
func (r *Router) checkForMessageLoss() bool {
	if r.cfg.MessageLosses == nil {
		return true
	}

	before := r.messageLosses
	r.messageLosses = r.cfg.MessageLosses()
	return r.messageLosses != before
}

func (h *livenessTracker) sendHeartbeats() {
	for _, peer := range h.meta.Nodes() {
		if id := raftcore.NodeID(peer.GetNodeId()); id != h.cfg.Replica.Node {
			h.sendHeartbeat(id)
		}
	}
}

// sendHeartbeat sends node n a heartbeat. The heartbeat's kind shows whether this node is about to
// stop.
func (h *livenessTracker) sendHeartbeat(n raftcore.NodeID) {
	kind := raftv1.Control_KIND_ALIVE
	if _, leaving := h.lastShutdownNoticeTick[h.cfg.Replica.Node]; leaving {
		kind = raftv1.Control_KIND_STOPPING
	}

	heartbeat := &raftv1.Control{Kind: kind, TimeMs: h.cfg.Replica.Clock.NowMillis(), Answers: true}
	heartbeat.AclsUnconfirmed = h.nodesWithUnconfirmedACLs[h.cfg.Replica.Node]
	if room, ok := h.cfg.Replica.Space.CompactionRoom(); ok {
		heartbeat.CompactionRoomBytes = &room
	}
	h.cfg.Sender.SendControl(n, heartbeat)
}

// handleHeartbeat records node n's clock reading, its room for compaction and the state of its ACLs.
func (h *livenessTracker) handleHeartbeat(n raftcore.NodeID, c *raftv1.Control) {
	h.recordPeerClock(n, c.GetTimeMs())
	h.setACLsUnconfirmed(n, c.GetAclsUnconfirmed())

	if c.CompactionRoomBytes == nil {
		delete(h.compactionRoomByNode, n)
	} else {
		h.compactionRoomByNode[n] = c.GetCompactionRoomBytes()
	}
}

// markStopping records that node n, which may be this node, is about to stop. It publishes that
// immediately, so that two stopping nodes do not transfer leadership to each other.
func (h *livenessTracker) markStopping(n raftcore.NodeID) {
	_, known := h.lastShutdownNoticeTick[n]
	h.lastShutdownNoticeTick[n] = h.currentTick
	if known {
		return
	}

	if n == h.cfg.Replica.Node {
		h.sendHeartbeats()
	}

	h.publishUnavailableNodes()
}

// publishUnavailableNodes publishes the stopping and unresponsive nodes without waiting for the
// next tick, so that no leadership is transferred to them.
func (h *livenessTracker) publishUnavailableNodes() {
	if before := h.cfg.Tables.liveness.Load(); before != nil {
		live := *before
		live.stoppingNodes, live.unresponsiveNodes = h.stoppingNodes(), h.unresponsiveNodes()
		h.cfg.Tables.liveness.Store(&live)
	}
}

// stoppingNodes returns the nodes that are about to stop. A peer is removed from the result one
// election timeout after it last announced its shutdown.
func (h *livenessTracker) stoppingNodes() []raftcore.NodeID {
	maps.DeleteFunc(h.lastShutdownNoticeTick, func(n raftcore.NodeID, announcedAt int) bool {
		return n != h.cfg.Replica.Node && h.currentTick-announcedAt >= h.electionTimeoutTicks()
	})
	return slices.Sorted(maps.Keys(h.lastShutdownNoticeTick))
}

func (r *routerState) electionTimeoutTicks() int {
	if n := r.cfg.Replica.ElectionTicks; n > 0 {
		return n
	}
	return electionTimeoutTicksDefault
}

// electionTimeoutTicksDefault is the default election timeout in ticks. It must match the default
// that replicas use.
const electionTimeoutTicksDefault = 10
