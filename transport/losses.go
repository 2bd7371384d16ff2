package transport

import "slices"

// lossTracker collects the Raft groups that must be notified that an append to the peer was lost.
// Each group is reported once per lost connection (invariant 21).
//
// When a connection breaks, the sender cannot know which appends were still buffered in transit.
// Every group with an append in at least the last windowBytes sent therefore counts as lost. That
// window covers all buffers between the two processes. A false report only costs one Raft probe,
// while a missed one would leave the leader sending past a gap until the next heartbeat response.
type lossTracker struct {
	windowBytes   int
	pendingGroups groupSet
	// reportedGroups holds the groups that were added to pendingGroups since the connection was
	// lost.
	reportedGroups map[uint64]struct{}
	// recentGroups holds the groups of recently sent appends in two generations, the current one
	// first.
	recentGroups [lossWindowGenerations]groupSet
	recentBytes  int
}

// recordSent records an append that was put into a frame.
func (l *lossTracker) recordSent(group uint64, size int) {
	l.recentGroups[0].add(group)
	if l.recentBytes += size; l.recentBytes >= l.windowBytes {
		l.recentGroups[0], l.recentGroups[1] = l.recentGroups[1], l.recentGroups[0]
		l.recentGroups[0].reset()
		l.recentBytes = 0
	}
}

// recordDrop records an append that the queue rejected while the connection was up.
func (l *lossTracker) recordDrop(group uint64) { l.pendingGroups.add(group) }

// recordOutage records an append that was lost because the connection broke or was down. Each group
// is reported only once until the next connection is established.
func (l *lossTracker) recordOutage(group uint64) {
	if _, alreadyReported := l.reportedGroups[group]; alreadyReported {
		return
	}
	if l.reportedGroups == nil {
		l.reportedGroups = make(map[uint64]struct{})
	}
	l.reportedGroups[group] = struct{}{}
	l.pendingGroups.add(group)
}

func (l *lossTracker) recordConnectionLost() {
	for i := range l.recentGroups {
		for _, group := range l.recentGroups[i].list {
			l.recordOutage(group)
		}
		l.recentGroups[i].reset()
	}
	l.recentBytes = 0
}

func (l *lossTracker) resetReported() { l.reportedGroups = nil }

func (l *lossTracker) takeLostGroups() []uint64 {
	groups := l.pendingGroups.list
	l.pendingGroups = groupSet{}
	slices.Sort(groups)
	return groups
}

// groupSet is a set of group IDs with a deterministic iteration order. add compares with the last
// ID first, because consecutive appends often belong to the same group.
type groupSet struct {
	list    []uint64
	members map[uint64]struct{}
}

func (s *groupSet) len() int { return len(s.list) }

func (s *groupSet) add(group uint64) {
	if n := len(s.list); n > 0 && s.list[n-1] == group {
		return
	}
	if _, ok := s.members[group]; ok {
		return
	}
	if s.members == nil {
		s.members = make(map[uint64]struct{})
	}
	s.members[group] = struct{}{}
	s.list = append(s.list, group)
}

func (s *groupSet) reset() { s.list, s.members = s.list[:0], nil }
