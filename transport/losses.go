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
	windowBytes int
	pending     groupSet
	// reported holds the groups that were added to pending since the connection was lost.
	reported map[uint64]struct{}
	// recent holds the groups of recently sent appends in two generations, the current one first.
	recent      [lossWindowGenerations]groupSet
	recentBytes int
}

// recordSent records an append that was put into a frame.
func (l *lossTracker) recordSent(group uint64, size int) {
	l.recent[0].add(group)
	if l.recentBytes += size; l.recentBytes >= l.windowBytes {
		l.recent[0], l.recent[1] = l.recent[1], l.recent[0]
		l.recent[0].reset()
		l.recentBytes = 0
	}
}

// recordDrop records an append that the queue rejected while the connection was up.
func (l *lossTracker) recordDrop(group uint64) { l.pending.add(group) }

// recordOutage records an append that was lost because the connection broke or was down. Each group
// is reported only once until the next connection is established.
func (l *lossTracker) recordOutage(group uint64) {
	if _, alreadyReported := l.reported[group]; alreadyReported {
		return
	}
	if l.reported == nil {
		l.reported = make(map[uint64]struct{})
	}
	l.reported[group] = struct{}{}
	l.pending.add(group)
}

func (l *lossTracker) connectionLost() {
	for i := range l.recent {
		for _, group := range l.recent[i].list {
			l.recordOutage(group)
		}
		l.recent[i].reset()
	}
	l.recentBytes = 0
}

func (l *lossTracker) newConnection() { l.reported = nil }

func (l *lossTracker) take() []uint64 {
	groups := l.pending.list
	l.pending = groupSet{}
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
