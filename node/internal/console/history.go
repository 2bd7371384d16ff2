package console

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
)

const (
	sampleInterval  = 10 * time.Second
	storedEventsMax = 50
	// Two samples yield a rate only if the time between them is within these bounds.
	timeBetweenSamplesMin = 3 * time.Second
	timeBetweenSamplesMax = time.Minute
)

// clusterEvent is an entry in the list of recent cluster events.
type clusterEvent struct {
	At          time.Time
	Description string
	IsProblem   bool
}

// endOffsetsSample holds the end offsets and leaders of Raft groups at one time.
type endOffsetsSample struct {
	at                time.Time
	raftGroupStatuses []inspect.GroupSummary // sorted by Raft group ID
}

// activityHistory holds the recent cluster events and end offsets that this node has observed.
type activityHistory struct {
	mu     sync.Mutex
	events []clusterEvent // oldest first
	// localOffsetSamples holds the last two samples of the local replicas' end offsets, newest
	// first.
	localOffsetSamples [2]endOffsetsSample
	// clusterOffsetSamples holds the last two samples of the end offsets of all Raft groups in the
	// cluster, newest first.
	clusterOffsetSamples [2]endOffsetsSample
	nodeAlive            map[raftcore.NodeID]bool
	nodeRestartCounters  map[raftcore.NodeID]uint64
	diskSpaceLevels      map[raftcore.NodeID]multiraftv1.DiskSpace
}

// updateActivityHistory samples the node's local state and records the changes. It queries no other
// node.
func (c *Console) updateActivityHistory(now time.Time) {
	here := endOffsetsSample{now, c.cfg.Services.LocalGroupSummaries()}
	l := &c.history
	l.mu.Lock()
	defer l.mu.Unlock()

	l.recordNodeChanges(c, now)
	// Record the leader changes since the previous sample. Skip this if the
	// previous sample has at most half as many Raft groups as the new one. That happens after a
	// start, while the node is still opening its replicas.
	if before := l.localOffsetSamples[0]; 2*len(before.raftGroupStatuses) > len(here.raftGroupStatuses) {
		l.recordLeaderChanges(before.raftGroupStatuses, here.raftGroupStatuses, now, c.cfg.Services.TransferReason)
	}
	l.localOffsetSamples = [2]endOffsetsSample{here, l.localOffsetSamples[0]}
}

func (l *activityHistory) addEvent(at time.Time, isProblem bool, format string, args ...any) {
	l.events = append(l.events, clusterEvent{at, fmt.Sprintf(format, args...), isProblem})
	l.events = slices.Clone(l.events[max(0, len(l.events)-storedEventsMax):])
}

// recordNodeChanges records nodes that joined, left, restarted or changed reachability.
func (l *activityHistory) recordNodeChanges(c *Console, now time.Time) {
	alive := map[raftcore.NodeID]bool{}
	starts := map[raftcore.NodeID]uint64{}
	nodes := c.cfg.Meta().Nodes()
	if len(nodes) == 0 {
		return // the node has just started and has no metadata yet
	}

	for _, n := range nodes {
		id := raftcore.NodeID(n.GetNodeId())
		alive[id] = id == c.cfg.Node || c.cfg.Alive(id)
		starts[id] = n.GetStartNumber()
		was, known := l.nodeAlive[id]

		switch {
		case l.nodeAlive == nil:
		case !known:
			l.addEvent(now, false, "node %d joined the cluster", id)
		case starts[id] > l.nodeRestartCounters[id]:
			l.addEvent(now, false, "node %d restarted", id)
		case was && !alive[id]:
			l.addEvent(now, true, "node %d became unreachable", id)
		case !was && alive[id]:
			l.addEvent(now, false, "node %d is reachable again", id)
		}
	}

	for id := range l.nodeAlive {
		if _, ok := alive[id]; !ok {
			l.addEvent(now, false, "node %d was removed", id)
		}
	}

	l.nodeAlive = alive
	l.nodeRestartCounters = starts
}

// recordLeaderChanges adds events for the Raft groups whose leader has changed. Raft groups with
// the same old leader, new leader and reason share one event.
func (l *activityHistory) recordLeaderChanges(
	before, now []inspect.GroupSummary, at time.Time, reasonOf func(raftcore.GroupID) leadership.Reason,
) {
	type move struct {
		from, to raftcore.NodeID
		reason   leadership.Reason
	}
	moves := map[move]int{}
	for _, g := range now {
		was, ok := findRaftGroupStatus(before, g.Group)
		if ok && was.Leader != g.Leader && g.Group != raftcore.MetadataGroup {
			moves[move{was.Leader, g.Leader, reasonOf(g.Group)}]++
		}
	}

	var all []move
	for m := range moves {
		all = append(all, m)
	}

	slices.SortFunc(all, func(a, b move) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to), cmp.Compare(a.reason, b.reason))
	})
	for _, m := range all {
		switch n := moves[m]; {
		case m.to == 0:
			l.addEvent(at, true, "%s became leaderless (previous leader: node %d)", pluralize(n, "Raft group"), m.from)
		case m.from == 0:
			l.addEvent(at, false, "node %d became the leader of %s", m.to, pluralize(n, "leaderless Raft group"))
		case m.reason != leadership.ReasonUnknown:
			l.addEvent(at, false, "leadership of %s moved from node %d to node %d, because %s",
				pluralize(n, "Raft group"), m.from, m.to, m.reason.Description())
		default:
			l.addEvent(at, false, "leadership of %s moved from node %d to node %d",
				pluralize(n, "Raft group"), m.from, m.to)
		}
	}
}

// recordDiskChanges records disks whose free space level has changed.
func (l *activityHistory) recordDiskChanges(nodes []nodeStats, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.diskSpaceLevels == nil {
		l.diskSpaceLevels = map[raftcore.NodeID]multiraftv1.DiskSpace{}
	}

	for _, n := range nodes {
		id := raftcore.NodeID(n.GetNodeId())
		space := n.StatusResponse.GetDiskSpace()
		if space == multiraftv1.DiskSpace_DISK_SPACE_UNSPECIFIED {
			continue
		}

		if was := max(l.diskSpaceLevels[id], multiraftv1.DiskSpace_DISK_SPACE_ENOUGH); space > was {
			l.addEvent(now, true, "the disk of node %d is nearly full", id)
		} else if space < was {
			l.addEvent(now, false, "the disk of node %d has more free space again", id)
		}
		l.diskSpaceLevels[id] = space
	}
}

// addClusterOffsetSample stores a sample of the end offsets of all Raft groups in the cluster. It
// returns an earlier sample, which the caller compares with the new one to compute append rates.
func (l *activityHistory) addClusterOffsetSample(now endOffsetsSample) (before endOffsetsSample) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, s := range slices.Concat(l.clusterOffsetSamples[:], l.localOffsetSamples[:]) {
		if apart := now.at.Sub(s.at); apart >= timeBetweenSamplesMin && apart <= timeBetweenSamplesMax {
			before = s
			break
		}
	}

	if now.at.Sub(l.clusterOffsetSamples[0].at) >= timeBetweenSamplesMin {
		l.clusterOffsetSamples[1] = l.clusterOffsetSamples[0]
	}

	l.clusterOffsetSamples[0] = now
	return before
}

// recentEvents returns a copy of the recent cluster events, newest first.
func (l *activityHistory) recentEvents() []clusterEvent {
	l.mu.Lock()
	defer l.mu.Unlock()
	events := slices.Clone(l.events)
	slices.Reverse(events)
	return events
}
