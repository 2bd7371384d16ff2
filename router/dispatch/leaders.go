package dispatch

import (
	"maps"
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// These constants limit how many Raft groups a node lists when it announces its leaderships to its
// peers. They keep one announcement from filling a peer's queue of control messages.
const (
	// newLeaderAnnouncementsMax limits the leaderships that a node announces for the first time in
	// one round. It is the default of Limits.LeadsToldMax.
	newLeaderAnnouncementsMax = 2000
	repeatedAnnouncementsMax  = 50 // limit on announcements that are repeated in case they were lost
)

// idleRepeatElectionTimeouts is the interval between repeated announcements while no leadership
// changes and no message is known to be lost.
const idleRepeatElectionTimeouts = 5

// Leader identifies the leader of a Raft group and its term. Node is 0 if there is no known leader.
type Leader struct {
	Node raftcore.NodeID
	Term uint64
}

// Leaders caches the leaderships that other nodes have announced. The zero value is an empty cache.
type Leaders struct {
	mu      sync.RWMutex
	byGroup map[raftcore.GroupID]announcedLeader
}

type announcedLeader struct {
	Leader
	outsideISR []raftcore.NodeID
}

// recordLeader caches the leader that a peer has announced for Raft group g. It ignores an
// announcement with an older term, because announcements can arrive out of order.
//
// g need not be in the local metadata yet. When the cache is full, the entries for all such unknown
// Raft groups are evicted.
func (l *Leaders) recordLeader(g raftcore.GroupID, leader Leader, meta *metadata.State, outsideISR ...raftcore.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.byGroup == nil {
		l.byGroup = map[raftcore.GroupID]announcedLeader{}
	}

	known, ok := l.byGroup[g]
	if !ok && len(l.byGroup) >= metadata.ClusterPartitionsMax {
		maps.DeleteFunc(l.byGroup, func(g raftcore.GroupID, _ announcedLeader) bool {
			_, _, exists := meta.Partition(g)
			return !exists
		})
	}

	if leader.Term >= known.Term && (ok || len(l.byGroup) < metadata.ClusterPartitionsMax) {
		l.byGroup[g] = announcedLeader{leader, outsideISR}
	}
}

// Leader returns the leader of Raft group g. It compares the local replica's leader with the one
// that peers have announced, and uses the one with the later term. The result has Node 0 if the
// leader's node is not alive.
func (t *Tables) Leader(g raftcore.GroupID) Leader {
	t.Leaders.mu.RLock()
	l := t.Leaders.byGroup[g].Leader
	t.Leaders.mu.RUnlock()

	if h, ok := t.Load().Hosted(g); ok {
		if st := h.Board.Load(); st != nil && st.Failure == "" && st.Term >= l.Term {
			l = Leader{st.Leader, st.Term}
		}
	}

	if !t.Liveness().Alive(l.Node) {
		l.Node = 0
	}
	return l
}

// sentLeaderAnnouncement records the Raft term and the announcement round in which a replica's
// leadership was last announced to the other nodes.
type sentLeaderAnnouncement struct {
	term              uint64
	outsideISR        uint64 // see actors.Standing
	announcementRound int
}

// leaderAnnouncer announces to all other nodes which Raft groups this node leads.
type leaderAnnouncer struct {
	*routerState
	liveness          *livenessTracker
	peerRestartCounts map[raftcore.NodeID]uint64 // each peer's restart count at the last announcement
	// Incrementing announcementRound makes the node announce all its leaderships again.
	announcementRound int
	lastAnnounceTick  int // tick of the last announcement
	// reannounceCursor is the index in groupIDs of the last Raft group whose announcement was
	// repeated.
	reannounceCursor int
	// groupsLeftToRepeat counts the Raft groups that the rotation must still cover before it slows
	// down.
	groupsLeftToRepeat int
	lastRepeatTick     int
	lastGroupIDChanges int // value of groupIDChanges at the latest call
}

// announceLeaderships sends every peer the Raft groups of which this node has just become the
// leader, or whose in-sync replicas have changed. It also repeats some older announcements, in case
// they were lost. It is called reportsPerElectionTimeout times per election timeout.
func (l *leaderAnnouncer) announceLeaderships(messagesMayBeLost bool) {
	if len(l.meta.Nodes()) < 2 {
		return
	}

	l.reannounceIfPeerRecovered()
	var news []*raftv1.Control
	for _, h := range l.takeUnannounced(l.refreshReplicaStatusCache().leaderReplicas, l.cfg.Limits.LeadsToldMax) {
		news = append(news, newLeaderAnnouncementMessage(h.Hosted, h.term))
	}

	mayHaveSkipped := l.checkForShiftedRotation()
	if messagesMayBeLost || mayHaveSkipped || len(news) > 0 {
		// Repeat every announcement at least once in a later call.
		l.groupsLeftToRepeat = len(l.groupIDs) + repeatedAnnouncementsMax
	}

	if l.isRepeatDue() {
		news = l.appendRepeatedAnnouncements(news)
	}

	for _, n := range l.meta.Nodes() {
		for _, c := range news {
			if id := raftcore.NodeID(n.GetNodeId()); id != l.cfg.Replica.Node {
				l.cfg.Sender.SendControl(id, c)
			}
		}
	}
}

// checkForShiftedRotation reports whether replicas were added or deleted since the last call, during
// a rotation. That shifts groupIDs, so the rotation may skip some Raft groups.
func (l *leaderAnnouncer) checkForShiftedRotation() bool {
	hasChanged := l.groupIDChanges != l.lastGroupIDChanges
	l.lastGroupIDChanges = l.groupIDChanges

	return hasChanged && l.groupsLeftToRepeat > 0
}

func (l *leaderAnnouncer) isRepeatDue() bool {
	idleTicks := l.liveness.currentTick - l.lastRepeatTick
	return l.groupsLeftToRepeat > 0 || idleTicks >= idleRepeatElectionTimeouts*l.electionTimeoutTicks()
}

// takeUnannounced returns up to limit leaders whose last announcement is stale, and marks them as
// announced. New terms come first, because clients cannot write until they find the new leader.
func (l *leaderAnnouncer) takeUnannounced(leaders []leaderReplica, limit int) (taken []leaderReplica) {
	for _, newTermsOnly := range [...]bool{true, false} {
		for _, h := range leaders {
			if len(taken) == limit {
				return taken
			}

			last := h.lastLeaderAnnouncement
			now := sentLeaderAnnouncement{h.term, h.outsideISR, l.announcementRound}
			if last == now || h.Group == raftcore.MetadataGroup || newTermsOnly && last.term == now.term {
				continue
			}

			h.lastLeaderAnnouncement = now
			taken = append(taken, h)
		}
	}
	return taken
}

// reannounceIfPeerRecovered makes the node announce all its leaderships again if a peer has started
// or come back since the last call. That peer may have missed earlier announcements.
func (l *leaderAnnouncer) reannounceIfPeerRecovered() {
	missed := false
	for _, n := range l.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		start := l.liveness.peerRestartCounts[id]
		if start != l.peerRestartCounts[id] || l.liveness.recoveredAtTick[id] > l.lastAnnounceTick {
			l.peerRestartCounts[id] = start
			missed = true
		}
	}

	l.lastAnnounceTick = l.liveness.currentTick
	if missed {
		l.announcementRound++
	}
}

// appendRepeatedAnnouncements announces some of this node's leaderships again, in case the earlier
// announcements were lost. Each call covers the next repeatedAnnouncementsMax local Raft groups.
//
// Each call starts at a different Raft group. A full send queue drops the last messages, so a fixed
// order would always lose the same announcements.
func (l *leaderAnnouncer) appendRepeatedAnnouncements(announcements []*raftv1.Control) []*raftv1.Control {
	l.lastRepeatTick = l.liveness.currentTick
	l.groupsLeftToRepeat = max(0, l.groupsLeftToRepeat-repeatedAnnouncementsMax)

	if len(l.groupIDs) <= repeatedAnnouncementsMax {
		l.reannounceCursor++
	}

	for range min(repeatedAnnouncementsMax, len(l.groupIDs)) {
		l.reannounceCursor = (l.reannounceCursor + 1) % len(l.groupIDs)
		if g := l.groupIDs[l.reannounceCursor]; leaderTermOrZero(l.replicasByGroup[g]) != 0 {
			announcements = append(announcements,
				newLeaderAnnouncementMessage(l.replicasByGroup[g], leaderTermOrZero(l.replicasByGroup[g])))
		}
	}

	return announcements
}

func newLeaderAnnouncementMessage(h *Hosted, term uint64) *raftv1.Control {
	c := &raftv1.Control{Kind: raftv1.Control_KIND_LEADS, GroupId: uint64(h.Group), Term: term}
	for _, n := range h.Board.Load().NodesOutsideISR() {
		c.OutOfSyncNodes = append(c.OutOfSyncNodes, uint64(n))
	}
	return c
}
