package console

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/api"
)

const (
	noteInterval = 10 * time.Second
	eventsMax    = 50
	pacesMax     = 60              // 10 minutes
	apartMin     = 3 * time.Second // of two samples that make a rate
	apartMax     = time.Minute
)

// event is something that has happened.
type event struct {
	At   time.Time
	What string
	Bad  bool
}

// sample is how far groups were at one moment.
type sample struct {
	at     time.Time
	groups []api.Standing // ascending
}

// lately is what this node has noticed by itself.
type lately struct {
	mu     sync.Mutex
	events []event   // the latest last
	here   [2]sample // of the replicas here, at the last notes, the latest first
	looks  [2]sample // of all groups, at the last looks at all nodes, the latest first
	paces  []float64 // records/s of the partitions here, the latest last
	alive  map[raftcore.NodeID]bool
	starts map[raftcore.NodeID]uint64
	disks  map[raftcore.NodeID]multiraftv1.DiskSpace
}

// note compares what this node knows with what it knew. It asks nobody.
func (c *Console) note(now time.Time) {
	here, l := sample{now, c.cfg.Services.StandingHere()}, &c.lately
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteNodes(c, now)
	if before := l.here[0]; 2*len(before.groups) > len(here.groups) { // else it has just started
		l.noteLeaders(before.groups, here.groups, now)
		l.paces = append(l.paces, pace(before, here))
		l.paces = l.paces[max(0, len(l.paces)-pacesMax):]
	}
	l.here = [2]sample{here, l.here[0]}
}

func (l *lately) add(at time.Time, bad bool, format string, args ...any) {
	l.events = append(l.events, event{at, fmt.Sprintf(format, args...), bad})
	l.events = slices.Clone(l.events[max(0, len(l.events)-eventsMax):])
}

// noteNodes notes who comes, goes and restarts.
func (l *lately) noteNodes(c *Console, now time.Time) {
	alive, starts, nodes := map[raftcore.NodeID]bool{}, map[raftcore.NodeID]uint64{}, c.cfg.Meta().Nodes()
	if len(nodes) == 0 {
		return // it has just started, and does not know them yet
	}
	for _, n := range nodes {
		id := raftcore.NodeID(n.GetNodeId())
		alive[id], starts[id] = id == c.cfg.Node || c.cfg.Alive(id), n.GetStartNumber()
		was, known := l.alive[id]
		switch {
		case l.alive == nil:
		case !known:
			l.add(now, false, "node %d joined the cluster", id)
		case starts[id] > l.starts[id]:
			l.add(now, false, "node %d restarted", id)
		case was && !alive[id]:
			l.add(now, true, "node %d became unreachable", id)
		case !was && alive[id]:
			l.add(now, false, "node %d is reachable again", id)
		}
	}
	for id := range l.alive {
		if _, ok := alive[id]; !ok {
			l.add(now, false, "node %d was removed", id)
		}
	}
	l.alive, l.starts = alive, starts
}

// noteLeaders notes how many partitions are led by another node than before.
func (l *lately) noteLeaders(before, now []api.Standing, at time.Time) {
	type move struct{ from, to raftcore.NodeID }
	moves := map[move]int{}
	for _, g := range now {
		if was, ok := standing(before, g.Group); ok && was.Leader != g.Leader && g.Group != raftcore.MetadataGroup {
			moves[move{was.Leader, g.Leader}]++
		}
	}
	var all []move
	for m := range moves {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b move) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to)) })
	for _, m := range all {
		switch n := moves[m]; {
		case m.to == 0:
			l.add(at, true, "%s became leaderless (previous leader: node %d)", count(n, "Raft group"), m.from)
		case m.from == 0:
			l.add(at, false, "node %d became the leader of %s", m.to, count(n, "leaderless Raft group"))
		default:
			l.add(at, false, "leadership of %s moved from node %d to node %d", count(n, "Raft group"), m.from, m.to)
		}
	}
}

// noteDisks notes which disks fill up, and which have room again.
func (l *lately) noteDisks(nodes []node, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.disks == nil {
		l.disks = map[raftcore.NodeID]multiraftv1.DiskSpace{}
	}
	for _, n := range nodes {
		id, space := raftcore.NodeID(n.GetNodeId()), n.Answer.GetDiskSpace()
		if space == multiraftv1.DiskSpace_DISK_SPACE_UNSPECIFIED {
			continue
		}
		if was := max(l.disks[id], multiraftv1.DiskSpace_DISK_SPACE_ENOUGH); space > was {
			l.add(now, true, "the disk of node %d is nearly full", id)
		} else if space < was {
			l.add(now, false, "the disk of node %d has more free space again", id)
		}
		l.disks[id] = space
	}
}

// sample takes how far all groups are, and returns an earlier sample to compare it with.
func (l *lately) sample(now sample) (before sample) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range slices.Concat(l.looks[:], l.here[:]) {
		if apart := now.at.Sub(s.at); apart >= apartMin && apart <= apartMax {
			before = s
			break
		}
	}
	if now.at.Sub(l.looks[0].at) >= apartMin {
		l.looks[1] = l.looks[0]
	}
	l.looks[0] = now
	return before
}

// pace is how many records/s came between two samples.
func pace(before, now sample) (all float64) {
	for _, g := range now.groups {
		if was, ok := standing(before.groups, g.Group); ok {
			all += float64(max(g.End-was.End, 0))
		}
	}
	return all / now.at.Sub(before.at).Seconds()
}

// told returns the events, the latest first, and the paces.
func (l *lately) told() ([]event, []float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	events := slices.Clone(l.events)
	slices.Reverse(events)
	return events, slices.Clone(l.paces)
}
