package dispatch

import (
	"maps"
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// How many groups a node names at once, to each other node: a part of the controls that may wait for one.
const (
	leadsToldMax   = 2000 // that it has begun to lead, as far as Limits do not say otherwise
	leadsRepeatMax = 50   // in turn, of all that it leads
)

// Leader is who leads a group, and in which term; node 0 = nobody, or nobody knows.
type Leader struct {
	Node raftcore.NodeID
	Term uint64
}

// Leaders is what other nodes say that they lead. The zero value knows nobody.
type Leaders struct {
	mu sync.RWMutex
	of map[raftcore.GroupID]Leader
}

// learn takes note of a leader. An earlier one may speak last. A group need not be in the metadata here yet; where there are more
// groups than can be, those that are not make room.
func (l *Leaders) learn(g raftcore.GroupID, by Leader, meta *metadata.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil {
		l.of = map[raftcore.GroupID]Leader{}
	}
	known, ok := l.of[g]
	if !ok && len(l.of) >= metadata.GroupsMax {
		maps.DeleteFunc(l.of, func(g raftcore.GroupID, _ Leader) bool { _, _, exists := meta.Partition(g); return !exists })
	}
	if by.Term >= known.Term && (ok || len(l.of) < metadata.GroupsMax) {
		l.of[g] = by
	}
}

// Leader returns who leads a group: by the replica here, if there is one, or by what others say. Who has not been heard of lately leads
// nothing.
func (t *Tables) Leader(g raftcore.GroupID) Leader {
	t.Leaders.mu.RLock()
	l := t.Leaders.of[g]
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

// telling is what all nodes were told of a group: that it is led here in a term, in a round.
type telling struct {
	term  uint64
	round int
}

// leading tells all other nodes which groups this one leads.
type leading struct {
	*roster
	hearing *hearing
	starts  map[raftcore.NodeID]uint64 // of the nodes that were told
	round   int                        // another one begins when somebody may have heard nothing
	last    int                        // tick
	from    int                        // where the repetitions go on among the groups here
}

// tell goes as often as reports do.
func (l *leading) tell() {
	if l.hearing.now%max(1, l.electionTicks()/reportsPerElectionTimeout) != 0 || len(l.meta.Nodes()) < 2 {
		return
	}
	l.look()
	var news []*raftv1.Control
	for _, h := range l.counted().led {
		if len(news) == l.cfg.Limits.LeadsToldMax {
			break
		}
		if now := (telling{h.term, l.round}); h.told != now && h.Group != raftcore.MetadataGroup {
			h.told = now
			news = append(news, leadsControl(h.Group, h.term))
		}
	}
	news = l.repeat(news)
	for _, n := range l.meta.Nodes() {
		for _, c := range news {
			if id := raftcore.NodeID(n.GetNodeId()); id != l.cfg.Replica.Node {
				l.cfg.Sender.SendControl(id, c)
			}
		}
	}
}

// look begins another round when a node has started, or was silent, since the last look.
func (l *leading) look() {
	anew := false
	for _, n := range l.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if start := l.hearing.starts[id]; start != l.starts[id] || l.hearing.back[id] > l.last {
			l.starts[id], anew = start, true
		}
	}
	if l.last = l.hearing.now; anew {
		l.round++
	}
}

// repeat adds the groups whose turn it is. Where all have a turn, it begins with another one each time: when there is no room, it is the
// last ones that are lost.
func (l *leading) repeat(news []*raftv1.Control) []*raftv1.Control {
	if len(l.ids) <= leadsRepeatMax {
		l.from++
	}
	for range min(leadsRepeatMax, len(l.ids)) {
		l.from = (l.from + 1) % len(l.ids)
		if g := l.ids[l.from]; leads(l.groups[g]) != 0 {
			news = append(news, leadsControl(g, leads(l.groups[g])))
		}
	}
	return news
}

func leadsControl(g raftcore.GroupID, term uint64) *raftv1.Control {
	return &raftv1.Control{Kind: raftv1.Control_KIND_LEADS, GroupId: uint64(g), Term: term}
}
