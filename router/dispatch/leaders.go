package dispatch

import (
	"maps"
	"sort"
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

// idleRepeatElectionTimeouts is the interval between repeated announcements while no message is
// known to be lost.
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
	// sweepAt is the size at which the entries of deleted Raft groups are evicted.
	sweepAt int
}

type announcedLeader struct {
	Leader
	outsideISR []raftcore.NodeID
}

// recordLeader caches the leader that a peer has announced for Raft group g. It ignores an
// announcement with an older term, because announcements can arrive out of order.
//
// g need not be in the local metadata yet. When the cache is full, the entries for all such unknown
// Raft groups are evicted. Those of deleted Raft groups are evicted whenever the cache has doubled.
func (l *Leaders) recordLeader(g raftcore.GroupID, leader Leader, meta *metadata.State, outsideISR ...raftcore.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.byGroup == nil {
		l.byGroup = map[raftcore.GroupID]announcedLeader{}
	}

	known, ok := l.byGroup[g]
	if isFull := len(l.byGroup) >= metadata.ClusterPartitionsMax; !ok && (isFull || len(l.byGroup) >= l.sweepAt) {
		maps.DeleteFunc(l.byGroup, func(g raftcore.GroupID, _ announcedLeader) bool {
			_, _, exists := meta.Partition(g)
			return !exists && (isFull || g != raftcore.MetadataGroup && g < meta.NextGroupID())
		})
		l.sweepAt = 2 * len(l.byGroup)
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

	if h, ok := t.Load().Replica(g); ok {
		if st := h.Status.Load(); st != nil && st.Failure == "" && st.Term >= l.Term {
			l = Leader{st.Leader, st.Term}
		}
	}

	if !t.Liveness().Alive(l.Node) {
		l.Node = 0
	}
	return l
}

// sentLeaderAnnouncement records what the node last announced about a replica's leadership.
type sentLeaderAnnouncement struct {
	term       uint64
	outsideISR uint64 // see actors.StatusSummary
}

// leaderAnnouncer announces to all other nodes which Raft groups this node leads.
type leaderAnnouncer struct {
	*routerState
	liveness         *livenessTracker
	rotations        map[raftcore.NodeID]*announcementRotation
	lastAnnounceTick int
}

// announcementRotation repeats this node's announcements to one peer, in the order of the Raft group
// IDs. Its position is an ID, so added and deleted replicas do not make it skip a Raft group.
type announcementRotation struct {
	lastGroup raftcore.GroupID
	// pending counts the announcements that the rotation must still repeat before it slows down.
	pending int
	// urgent counts those of them that are sent at the rate of new ones, because the peer has returned.
	urgent           int
	lastRepeatTick   int
	peerRestartCount uint64
}

// announceLeaderships sends every peer the Raft groups of which this node has just become the
// leader, or whose in-sync replicas have changed. It also repeats some older announcements, in case
// they were lost. It is called reportsPerElectionTimeout times per election timeout.
func (l *leaderAnnouncer) announceLeaderships(messagesMayBeLost bool) {
	if len(l.meta.Nodes()) < 2 {
		return
	}

	leaders := l.refreshReplicaStatusCache().leaderReplicas
	if len(leaders) > 0 && leaders[0].Group == raftcore.MetadataGroup {
		leaders = leaders[1:]
	}

	var news []*raftv1.Control
	for _, h := range l.takeUnannounced(leaders, l.cfg.Limits.LeadsToldMax) {
		news = append(news, newLeaderAnnouncementMessage(h.ReplicaHandle, h.term))
	}

	for _, n := range l.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == l.cfg.Replica.Node {
			continue
		}

		for _, c := range news {
			l.cfg.Sender.SendControl(id, c)
		}

		rotation := l.rotations[id]
		if rotation == nil {
			rotation = &announcementRotation{pending: len(leaders)}
			l.rotations[id] = rotation
		}

		rotation.allowForNewLeaders(len(news), len(leaders))
		l.restartRotationIfMissed(id, len(leaders), messagesMayBeLost)
		for _, h := range rotation.advance(leaders, l.countDueRepeats(rotation, len(news))) {
			l.cfg.Sender.SendControl(id, newLeaderAnnouncementMessage(h.ReplicaHandle, h.term))
			rotation.lastRepeatTick = l.liveness.currentTick
		}
	}

	l.lastAnnounceTick = l.liveness.currentTick
	maps.DeleteFunc(l.rotations, func(id raftcore.NodeID, _ *announcementRotation) bool {
		_, isMember := l.meta.Node(id)
		return !isMember
	})
}

// restartRotationIfMissed schedules all announcements again for a peer that may have missed one.
func (l *leaderAnnouncer) restartRotationIfMissed(peer raftcore.NodeID, leaderCount int, messagesMayBeLost bool) {
	if l.cfg.TakeControlLoss != nil {
		messagesMayBeLost = l.cfg.TakeControlLoss(uint64(peer))
	}

	rotation := l.rotations[peer]
	restartCount := l.liveness.peerRestartCounts[peer]
	hasReturned := restartCount != rotation.peerRestartCount || l.liveness.recoveredAtTick[peer] > l.lastAnnounceTick
	rotation.peerRestartCount = restartCount

	if hasReturned {
		rotation.urgent = leaderCount
	}
	if hasReturned || messagesMayBeLost {
		rotation.pending = leaderCount
	}
}

func (l *leaderAnnouncer) countDueRepeats(r *announcementRotation, newsCount int) int {
	idleTicks := l.liveness.currentTick - r.lastRepeatTick
	if r.pending == 0 && idleTicks < idleRepeatElectionTimeouts*l.electionTimeoutTicks() {
		return 0
	}
	return max(repeatedAnnouncementsMax, min(r.urgent, l.cfg.Limits.LeadsToldMax-newsCount))
}

// allowForNewLeaders lengthens a pass in progress, because new leaderships take places in it.
func (r *announcementRotation) allowForNewLeaders(added, total int) {
	if r.pending > 0 {
		r.pending = min(r.pending+added, total)
	}
}

// advance returns the next leaders in the rotation, at most limit and each at most once.
func (r *announcementRotation) advance(leaders []leaderReplica, limit int) (taken []leaderReplica) {
	r.pending = max(0, r.pending-limit)
	r.urgent = max(0, r.urgent-limit)

	first := sort.Search(len(leaders), func(i int) bool { return leaders[i].Group > r.lastGroup })
	if limit >= len(leaders) {
		// A full send queue drops the last messages, so a fixed order would always lose the same ones.
		first++
	}

	for i := range min(limit, len(leaders)) {
		h := leaders[(first+i)%len(leaders)]
		taken = append(taken, h)
		r.lastGroup = h.Group
	}
	return taken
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
			now := sentLeaderAnnouncement{h.term, h.outsideISR}
			if last == now || newTermsOnly && last.term == now.term {
				continue
			}

			h.lastLeaderAnnouncement = now
			taken = append(taken, h)
		}
	}
	return taken
}

func newLeaderAnnouncementMessage(h *ReplicaHandle, term uint64) *raftv1.Control {
	c := &raftv1.Control{Kind: raftv1.Control_KIND_LEADS, GroupId: uint64(h.Group), Term: term}
	for _, n := range h.Status.Load().NodesOutsideISR() {
		c.OutOfSyncNodes = append(c.OutOfSyncNodes, uint64(n))
	}
	return c
}
