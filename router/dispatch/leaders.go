package dispatch

import (
	"maps"
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Limits on the Raft groups in one leadership announcement. They keep an announcement to a fraction
// of a peer's queue of control messages.
const (
	newAnnouncementsMax      = 2000 // newly won leaderships; the default of Limits.LeadsToldMax
	repeatedAnnouncementsMax = 50   // leaderships announced again in case a message was lost
)

// Leader identifies the leader of a group and its term. Node is 0 if there is no known leader.
type Leader struct {
	Node raftcore.NodeID
	Term uint64
}

// Leaders caches the leaderships that other nodes have announced. The zero value is an empty cache.
type Leaders struct {
	mu      sync.RWMutex
	byGroup map[raftcore.GroupID]Leader
}

// recordLeader records an announced leader, unless one with a later term is known: announcements
// can arrive out of order. The group need not be in the local metadata yet. When the cache is full,
// groups that are not in the metadata are evicted.
func (l *Leaders) recordLeader(g raftcore.GroupID, by Leader, meta *metadata.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byGroup == nil {
		l.byGroup = map[raftcore.GroupID]Leader{}
	}
	known, ok := l.byGroup[g]
	if !ok && len(l.byGroup) >= metadata.ClusterPartitionsMax {
		maps.DeleteFunc(l.byGroup, func(g raftcore.GroupID, _ Leader) bool { _, _, exists := meta.Partition(g); return !exists })
	}
	if by.Term >= known.Term && (ok || len(l.byGroup) < metadata.ClusterPartitionsMax) {
		l.byGroup[g] = by
	}
}

// Leader returns the leader of group g according to the local replica or to the peers'
// announcements, whichever has the later term. A leader whose node is not alive is returned as node
// 0.
func (t *Tables) Leader(g raftcore.GroupID) Leader {
	t.Leaders.mu.RLock()
	l := t.Leaders.byGroup[g]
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

// announcement records when a replica's leadership was last announced: the Raft term, and the value
// of leaderAnnouncer.round.
type announcement struct {
	term  uint64
	round int
}

// leaderAnnouncer announces to all other nodes which groups this node leads.
type leaderAnnouncer struct {
	*routerState
	liveness         *livenessTracker
	startNumbers     map[raftcore.NodeID]uint64 // each peer's restart count at the last announcement
	round            int                        // incremented to announce all groups again
	lastAnnounceTick int                        // tick of the last announcement
	// Index in groupIDs of the last group that was announced again.
	repeatCursor int
}

// announce sends all peers the leaderships that this node has newly won, and repeats some older
// ones. It does so at the same interval as status reports.
func (l *leaderAnnouncer) announce() {
	if l.liveness.nowTicks%max(1, l.electionTicks()/reportsPerElectionTimeout) != 0 || len(l.meta.Nodes()) < 2 {
		return
	}
	l.updateRound()
	var news []*raftv1.Control
	for _, h := range l.summarize().leaders {
		if len(news) == l.cfg.Limits.LeadsToldMax {
			break
		}
		if now := (announcement{h.term, l.round}); h.lastAnnouncement != now && h.Group != raftcore.MetadataGroup {
			h.lastAnnouncement = now
			news = append(news, newLeaderAnnouncement(h.Group, h.term))
		}
	}
	news = l.appendRepeats(news)
	for _, n := range l.meta.Nodes() {
		for _, c := range news {
			if id := raftcore.NodeID(n.GetNodeId()); id != l.cfg.Replica.Node {
				l.cfg.Sender.SendControl(id, c)
			}
		}
	}
}

// updateRound starts a new round if a peer has started or returned from silence since the last
// call, because that peer may have missed earlier announcements.
func (l *leaderAnnouncer) updateRound() {
	missed := false
	for _, n := range l.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if start := l.liveness.startNumbers[id]; start != l.startNumbers[id] || l.liveness.returnedAtTick[id] > l.lastAnnounceTick {
			l.startNumbers[id], missed = start, true
		}
	}
	if l.lastAnnounceTick = l.liveness.nowTicks; missed {
		l.round++
	}
}

// appendRepeats appends up to repeatedAnnouncementsMax repeated leadership announcements to news,
// rotating through the local groups. Even if all groups fit, it starts with a different one each
// time, because a full send queue drops the last messages.
func (l *leaderAnnouncer) appendRepeats(news []*raftv1.Control) []*raftv1.Control {
	if len(l.groupIDs) <= repeatedAnnouncementsMax {
		l.repeatCursor++
	}
	for range min(repeatedAnnouncementsMax, len(l.groupIDs)) {
		l.repeatCursor = (l.repeatCursor + 1) % len(l.groupIDs)
		if g := l.groupIDs[l.repeatCursor]; leaderTerm(l.groups[g]) != 0 {
			news = append(news, newLeaderAnnouncement(g, leaderTerm(l.groups[g])))
		}
	}
	return news
}

func newLeaderAnnouncement(g raftcore.GroupID, term uint64) *raftv1.Control {
	return &raftv1.Control{Kind: raftv1.Control_KIND_LEADS, GroupId: uint64(g), Term: term}
}
